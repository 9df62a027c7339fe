package memory

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

const blobReaders = 8

// putAndReadBlob puts 1 GB through the first store. Meanwhile, each other store keeps reading a blob
// that is larger than the cache. Afterwards, it reads the gigabyte back.
func putAndReadBlob(ctx context.Context, stores []kv.KV) error {
	put := func(name string, size int64) (uint32, error) {
		sum := crc32.NewIEEE()
		source := io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{}), size), sum)
		_, err := blob.Bucket{Store: stores[0], Prefix: "blobs/"}.Put(ctx, name, source)
		return sum.Sum32(), err
	}
	read := func(store kv.KV, name string, want uint32) error {
		r, err := blob.Bucket{Store: store, Prefix: "blobs/"}.Open(ctx, name)
		if err != nil {
			return err
		}
		sum := crc32.NewIEEE()
		if _, err := io.Copy(sum, r); err != nil || sum.Sum32() == want {
			return err
		}
		return fmt.Errorf("blob %s has other bytes than were put", name)
	}
	smallSum, err := put("small", 50e6)
	if err != nil {
		return err
	}

	putting, done := context.WithCancel(ctx)
	errs := make([]error, len(stores))
	var readers sync.WaitGroup
	for i := 1; i < len(stores); i++ {
		readers.Go(func() {
			for errs[i] == nil && putting.Err() == nil {
				errs[i] = read(stores[i], "small", smallSum)
			}
		})
	}
	largeSum, err := put("large", 1e9)
	done()
	readers.Wait()
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	return read(stores[0], "large", largeSum)
}

// TestBlob follows the advice of docs/sizing.md for the heap, except in the case "default".
func TestBlob(t *testing.T) {
	const limit, heap = 128 * mib, 85 * mib
	for _, c := range []struct {
		name        string
		remote      bool
		heapIsBound bool
	}{
		{"default", false, false},
		{"embedded", false, true},
		{"clients", true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var env []string
			if c.heapIsBound {
				env = append(env, fmt.Sprint("GOMEMLIMIT=", heap))
			}
			m := startLarge(t, 1, limit, env...)
			m.peak.Store(0)
			if c.heapIsBound {
				m.budget = limit - heap
			}
			if c.remote {
				m.serveBlob()
			} else {
				m.ask("blob %d", blobReaders)
			}
			fits(t, "a Put of 1 GB and eight readers", m.container)
		})
	}
}

// serveBlob gives the writer and each reader its own client.
func (m *largeMember) serveBlob() {
	var clients []kv.KV
	for range 1 + blobReaders {
		c, err := client.Dial(m.config)
		if err != nil {
			m.t.Fatal(err)
		}
		defer c.Close()
		clients = append(clients, c)
	}
	if err := putAndReadBlob(m.t.Context(), clients); err != nil {
		m.t.Errorf("%.300v", err)
	}
}
