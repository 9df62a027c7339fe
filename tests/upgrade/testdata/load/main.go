// Command load reads and writes through the endpoints in its arguments until its input ends, and
// prints each call as a line of JSON. The test builds it with each release's package client.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

type call struct {
	Op, Key, Value, Error string
	Revision              kv.Revision
	Began, Ended          int64
}

func main() {
	db, err := client.Dial(client.Config{Endpoints: os.Args[1:], Insecure: true, RequestTimeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	running, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for caller := range 4 {
		wg.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond)
			for n := 0; running.Err() == nil; n++ {
				c := call{Op: []string{"set", "get", "txn", "get", "ttl"}[n%5], Key: fmt.Sprint("key", n%7),
					Value: fmt.Sprint(os.Getpid(), "/", caller, "/", n), Began: time.Now().UnixNano()}
				if err := c.do(context.Background(), db); err != nil {
					c.Error = err.Error()
				}
				c.Ended = time.Now().UnixNano()
				if err := json.NewEncoder(os.Stdout).Encode(c); err != nil {
					log.Fatal(err)
				}
				<-tick.C
			}
		})
	}
	io.Copy(io.Discard, os.Stdin)
	stop()
	wg.Wait()
}

func (c *call) do(ctx context.Context, db *client.Client) (err error) {
	switch c.Op {
	case "set":
		c.Revision, err = db.Set(ctx, c.Key, []byte(c.Value))
	case "ttl":
		c.Revision, err = db.Set(ctx, c.Key, []byte(c.Value), kv.TTL(time.Hour))
	case "txn":
		var res kv.TxnResult
		res, err = db.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp(c.Key, []byte(c.Value))}})
		c.Revision = res.Revision
	case "get":
		var item kv.Item
		if item, err = db.Get(ctx, c.Key); errors.Is(err, kv.ErrNotFound) {
			err = nil
		}
		c.Value, c.Revision = string(item.Value), item.ModRevision
	}
	return err
}
