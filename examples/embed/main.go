// Command embed is the smallest program that embeds a store. The store has a single member, which
// keeps its data in the directory "data". When you run the program a second time, it finds what the
// first run wrote.
//
//	go run ./examples/embed
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/replkv/replkv"
)

func main() {
	db, err := replkv.Open(replkv.Config{Dir: "data"})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	ctx := context.Background()
	if _, err := db.Set(ctx, "greeting", []byte("hello")); err != nil {
		log.Fatal(err)
	}
	item, err := db.Get(ctx, "greeting")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s, version %d\n", item.Value, item.Version)
}
