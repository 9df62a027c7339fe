package kv_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func errOf[T any](_ T, err error) error { return err }

// countingClient returns a client of a new store, and the number of its unary requests.
func countingClient(t *testing.T) (*client.Client, *atomic.Int64) {
	requests := new(atomic.Int64)
	cfg := replkvtest.ClientConfig(replkvtest.Open(t))
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			requests.Add(1)
			return invoke(ctx, method, req, res, conn, opts...)
		}))
	c, err := client.Dial(cfg)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c, requests
}

func TestTableGetMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		remote, _ := countingClient(t)
		for _, s := range []kv.KV{replkvtest.Open(t), kv.Sub(remote, "tenant/")} {
			ctx := t.Context()
			plain := kv.Table[int]{Store: s, Prefix: "t/"}
			indexed := kv.IndexedTable[int]{Store: s, Prefix: "t/"}
			must(t, errOf(plain.Set(ctx, "a", 1)))
			must(t, errOf(s.Set(ctx, "t/text", []byte("text"))))
			check := func(name string, getMany func(keys ...string) (map[string]kv.Entry[int], error)) {
				if got, err := getMany("a", "missing", "a"); err != nil || len(got) != 1 || got["a"].Key != "a" || got["a"].Value != 1 {
					t.Errorf("%s: got %+v, %v", name, got, err)
				}
				for key, want := range map[string]error{"text": kv.ErrUndecodable, "": kv.ErrInvalidArgument} {
					if got, err := getMany("a", key); got != nil || !errors.Is(err, want) {
						t.Errorf("%s with the key %q: got %+v, %v", name, key, got, err)
					}
				}
			}
			check("Table", func(keys ...string) (map[string]kv.Entry[int], error) { return plain.GetMany(ctx, keys...) })
			check("IndexedTable", func(keys ...string) (map[string]kv.Entry[int], error) { return indexed.GetMany(ctx, keys...) })
			err := s.View(ctx, func(tx *kv.ReadTx) error {
				check("View", plain.At(tx).GetMany)
				check("indexed View", indexed.At(tx).GetMany)
				return nil
			})
			must(t, err)
			must(t, errOf(s.Update(ctx, func(tx *kv.Tx) error {
				check("Update", plain.In(tx).GetMany)
				check("indexed Update", indexed.In(tx).GetMany)
				return nil
			})))
		}
	})
}

func TestManyIndexedWritesTakeFewRequests(t *testing.T) {
	var keys []string
	for i := range 400 {
		keys = append(keys, fmt.Sprint(i))
	}
	synctest.Test(t, func(t *testing.T) {
		c, requests := countingClient(t)
		table := kv.IndexedTable[string]{Store: c, Prefix: "t/", Indexes: []kv.Index[string]{{Name: "word", Values: strings.Fields}}}
		must(t, table.Build(t.Context()))
		setAll := func(value string, read func(kv.IndexedTx[string]) error) {
			requests.Store(0)
			must(t, errOf(c.Update(t.Context(), func(tx *kv.Tx) error {
				records := table.In(tx)
				err := read(records)
				for _, key := range keys {
					err = errors.Join(err, records.Set(key, value))
				}
				return err
			})))
			if t.Logf("%s: %d requests", value, requests.Load()); requests.Load() > 10 {
				t.Error("too many")
			}
			if n, err := table.Count(t.Context(), "word", kv.All()); n != int64(len(keys)) || err != nil {
				t.Errorf("%s: the index has %d values, %v", value, n, err)
			}
		}
		getMany := func(records kv.IndexedTx[string]) error {
			_, err := records.GetMany(keys...)
			return err
		}
		setAll("new", getMany)
		setAll("changed", getMany)
		setAll("scanned", func(records kv.IndexedTx[string]) (err error) {
			for _, failure := range records.Scan(kv.All()) {
				err = errors.Join(err, failure)
			}
			return err
		})
	})
}

func TestUpdateKeepsOnlySomeReads(t *testing.T) {
	const keys, valueBytes = 6, 1_000_000
	synctest.Test(t, func(t *testing.T) {
		c, requests := countingClient(t)
		for i := range keys {
			must(t, errOf(c.Set(t.Context(), fmt.Sprint(i), make([]byte, valueBytes))))
		}
		must(t, errOf(c.Update(t.Context(), func(tx *kv.Tx) error {
			for _, want := range []int64{keys, 2, 2} { // 4 MiB have space for four
				requests.Store(0)
				for i := range keys {
					item, err := tx.Get(fmt.Sprint(i))
					must(t, err)
					if item.Value[0] != 0 {
						t.Errorf("key %d has a change that a caller has made to its own copy", i)
					}
					item.Value[0]++
				}
				if requests.Load() != want {
					t.Errorf("%d requests, want %d", requests.Load(), want)
				}
			}
			return nil
		})))
	})
}

func TestUpdatesShareTheSpaceForScannedItems(t *testing.T) {
	const keys, valueBytes = 3, 1_000_000
	synctest.Test(t, func(t *testing.T) {
		c, requests := countingClient(t)
		for i := range keys {
			must(t, errOf(c.Set(t.Context(), fmt.Sprint(i), make([]byte, valueBytes))))
		}
		getAll := func(tx *kv.Tx, want int64) {
			t.Helper()
			requests.Store(0)
			for i := range keys {
				must(t, errOf(tx.Get(fmt.Sprint(i))))
			}
			if requests.Load() != want {
				t.Errorf("%d requests, want %d", requests.Load(), want)
			}
		}
		afterScan := func(then func(*kv.Tx)) {
			must(t, errOf(c.Update(t.Context(), func(tx *kv.Tx) error {
				for _, err := range tx.Scan(kv.All()) {
					must(t, err)
				}
				then(tx)
				return nil
			})))
		}
		for range 2 { // the second round needs the space that the first has returned
			afterScan(func(first *kv.Tx) {
				getAll(first, 0)
				afterScan(func(second *kv.Tx) {
					getAll(second, 2) // 4 MiB have space for one more value
					getAll(second, 0) // Gets have space of their own
				})
			})
		}
	})
}
