// Command client writes and reads a key in the README's cluster, without being one of its members.
// Set REPLKV_SECRET to the cluster's secret, or to a credential.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/replkv/replkv/client"
)

func main() {
	c, err := client.Dial(client.Config{
		Endpoints: []string{"10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"},
		Secret:    os.Getenv("REPLKV_SECRET"),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx := context.Background()
	if _, err := c.Set(ctx, "greeting", []byte("hello")); err != nil {
		log.Fatal(err)
	}
	item, err := c.Get(ctx, "greeting")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(item.Value))
}
