package boltlog_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/store/boltlog"
)

// This store keeps raft's log in a bolt file, with hashicorp/raft-boltdb/v2. It must use the same
// LogStore each time it is opened.
func Example() {
	dir, err := os.MkdirTemp("", "replkv-example-")
	if err != nil {
		log.Panic(err)
	}
	defer os.RemoveAll(dir)

	db, err := replkv.Open(replkv.Config{
		Dir:      dir,
		LogStore: func(dir string) (replkv.LogStore, error) { return boltlog.Open(dir, boltlog.Options{}) },
	})
	if err != nil {
		log.Panic(err)
	}
	defer db.Close()

	ctx := context.Background()
	if _, err := db.Set(ctx, "greeting", []byte("hello")); err != nil {
		log.Panic(err)
	}
	item, err := db.Get(ctx, "greeting")
	if err != nil {
		log.Panic(err)
	}
	fmt.Printf("%s\n", item.Value)
	// Output: hello
}
