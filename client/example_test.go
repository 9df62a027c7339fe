package client_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"net"
	"os"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

// check keeps the examples short. Real programs should handle errors.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// startMember stands in for a cluster that runs in other processes.
func startMember() (endpoints []string, secret string, stop func()) {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	addr := l.Addr().String()
	secret = rand.Text() + rand.Text()
	db, err := replkv.Open(replkv.Config{Dir: dir, ID: "a", Peers: "a=" + addr, Listener: l, Secret: secret})
	check(err)
	check(db.Ready(context.Background()))
	return []string{addr}, secret, func() { check(errors.Join(db.Close(), os.RemoveAll(dir))) }
}

// A client needs the members' addresses, and their secret or a credential.
func ExampleDial() {
	endpoints, secret, stop := startMember()
	defer stop()
	ctx := context.Background()

	c, err := client.Dial(client.Config{Endpoints: endpoints, Secret: secret})
	check(err)
	defer c.Close()
	check(c.Ready(ctx)) // waits if the members are still starting

	_, err = c.Set(ctx, "users/ann", []byte("admin"))
	check(err)
	item, err := c.Get(ctx, "users/ann")
	check(err)
	fmt.Println(string(item.Value))
	_, err = c.Get(ctx, "users/bob")
	fmt.Println(errors.Is(err, kv.ErrNotFound))
	// Output:
	// admin
	// true
}

// Tables and transactions work as in the embedded store. Their types are in package kv.
func ExampleClient_Update() {
	endpoints, secret, stop := startMember()
	defer stop()
	ctx := context.Background()
	c, err := client.Dial(client.Config{Endpoints: endpoints, Secret: secret})
	check(err)
	defer c.Close()

	stock := kv.Table[int]{Store: c, Prefix: "stock/"}
	_, err = stock.Set(ctx, "books", 3)
	check(err)
	_, err = c.Update(ctx, func(tx *kv.Tx) error { // runs again after a conflict
		books, err := stock.In(tx).Get("books")
		if err != nil {
			return err
		}
		if books.Value == 0 {
			return errors.New("sold out")
		}
		return stock.In(tx).Set("books", books.Value-1)
	})
	check(err)
	books, err := stock.Get(ctx, "books")
	check(err)
	fmt.Println(books.Value)
	// Output: 2
}

// A watch that starts after a known revision misses no change. If an outage ends the watch, start
// another one after the last revision that it has delivered.
func ExampleClient_Watch() {
	endpoints, secret, stop := startMember()
	defer stop()
	ctx := context.Background()
	c, err := client.Dial(client.Config{Endpoints: endpoints, Secret: secret})
	check(err)
	defer c.Close()

	seen, err := c.Revision(ctx)
	check(err)
	_, err = c.Set(ctx, "jobs/1", []byte("new"))
	check(err)
	for change, err := range c.Watch(ctx, kv.Prefix("jobs/"), kv.AfterRevision(seen)) {
		check(err)
		for _, e := range change.Events {
			fmt.Println(e.Kind, e.Item.Key)
		}
		break // otherwise the loop waits for the next change
	}
	// Output: put jobs/1
}
