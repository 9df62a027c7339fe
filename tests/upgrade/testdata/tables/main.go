// Command tables uses an IndexedTable through the endpoint in its argument. It answers each line of
// its input with one line. A line has the index that the program declares, a verb, and its
// arguments. The test builds it with the last release.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

func main() {
	db, err := client.Dial(client.Config{Endpoints: os.Args[1:], Insecure: true})
	if err != nil {
		log.Fatal(err)
	}
	ctx, in := context.Background(), bufio.NewScanner(os.Stdin)
	for in.Scan() {
		words := append(strings.Fields(in.Text()), "", "")
		pause := words[2] // a Build waits for a line of input when it meets this value
		values := func(value string) []string {
			if words[1] == "build" && value == pause {
				pause = ""
				fmt.Println("paused")
				in.Scan()
			}
			return []string{value}
		}
		table := kv.IndexedTable[string]{Store: db, Prefix: "t/", Indexes: []kv.Index[string]{{Name: words[0], Values: values}}}
		var keys []string
		switch words[1] {
		case "build":
			err = table.Build(ctx)
		case "set":
			_, err = table.Set(ctx, words[2], words[3])
		case "delete":
			_, err = table.Delete(ctx, words[2])
		case "find":
			err = nil
			for e, failed := range table.Find(ctx, words[0], kv.Key(words[2])) {
				keys, err = append(keys, e.Key), failed
			}
		}
		if err != nil {
			fmt.Println("error:", err)
		} else {
			fmt.Println(keys)
		}
	}
}
