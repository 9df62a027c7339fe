// Command importer is an application that uses replkv together with hashicorp/memberlist, as many
// applications that embed a store do. It is a separate module, so that CI can check which
// dependencies an importer's build inherits.
//
//	go -C tests/importer run .
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/hashicorp/memberlist"

	"github.com/replkv/replkv"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

// run opens a store with a single member, and writes the names and addresses of memberlist's nodes
// to it.
func run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "replkv-importer-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	db, err := replkv.Open(replkv.Config{Dir: dir})
	if err != nil {
		return err
	}
	defer db.Close()

	list, err := memberlist.Create(config())
	if err != nil {
		return err
	}
	defer list.Shutdown()
	for _, node := range list.Members() {
		if _, err := db.Set(ctx, "members/"+node.Name, []byte(node.Address())); err != nil {
			return err
		}
		item, err := db.Get(ctx, "members/"+node.Name)
		if err != nil || string(item.Value) != node.Address() {
			return fmt.Errorf("reading the written key returned %q with error %v", item.Value, err)
		}
	}
	return db.Shutdown(ctx)
}

func config() *memberlist.Config {
	c := memberlist.DefaultLocalConfig()
	c.Name = "importer"
	c.BindAddr, c.BindPort = "127.0.0.1", 0
	c.LogOutput = io.Discard
	return c
}
