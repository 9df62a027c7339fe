package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
)

// TestGetsShareRPCs checks that Gets that arrive while RPCs are in flight share the next one, and
// that each receives its own result.
func TestGetsShareRPCs(t *testing.T) {
	c, f := one(t, Config{})
	for i := range 50 {
		if _, err := c.Set(t.Context(), fmt.Sprint("k", i), fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	hold := make(chan struct{})
	f.Before = func(_ context.Context, op string) error {
		if op == "GetMany" {
			<-hold
		}
		return nil
	}
	var wg sync.WaitGroup
	get := func(i int) { // half of the keys do not exist
		wg.Go(func() {
			item, err := c.Get(t.Context(), fmt.Sprint("k", i))
			switch {
			case i < 50 && (err != nil || string(item.Value) != fmt.Sprint(i)):
				t.Errorf("k%d: %q, %v", i, item.Value, err)
			case i >= 50 && (!errors.Is(err, kv.ErrNotFound) || kv.OutcomeOf(err) != kv.OutcomeNotDone):
				t.Errorf("k%d: %v", i, err)
			}
		})
	}
	for i := range batchesInFlight {
		get(i)
		waitFor(t, "the Get to be sent", func() bool { return f.Calls("GetMany") == i+1 })
	}
	for i := batchesInFlight; i < 100; i++ {
		get(i)
	}
	waitFor(t, "the others to be queued", func() bool {
		c.reads.mu.Lock()
		defer c.reads.mu.Unlock()
		return len(c.reads.queue) == 100-batchesInFlight
	})
	close(hold)
	wg.Wait()
	if n := f.Calls("GetMany"); n > 2*batchesInFlight {
		t.Errorf("%d RPCs for 100 Gets", n)
	}
}

// TestLargeGets checks that items that do not fit into one message arrive in the next.
func TestLargeGets(t *testing.T) {
	c, f := one(t, Config{})
	value := []byte(strings.Repeat("v", kvtest.MaxValueBytes))
	n := 9<<20/len(value) + 1
	hold := make(chan struct{})
	for i := range n {
		if _, err := c.Set(t.Context(), fmt.Sprint("k", i), value); err != nil {
			t.Fatal(err)
		}
	}
	f.Before = func(context.Context, string) error { <-hold; return nil }
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if item, err := c.Get(t.Context(), fmt.Sprint("k", i)); err != nil || len(item.Value) != len(value) {
				t.Errorf("k%d: %d bytes, %v", i, len(item.Value), err)
			}
		})
	}
	close(hold)
	wg.Wait()
}

// TestGetsNotShared checks that Gets with metadata or at a revision do not share RPCs.
func TestGetsNotShared(t *testing.T) {
	c, f := one(t, Config{})
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "me")
	if _, err := c.Get(ctx, "k"); !errors.Is(err, kv.ErrNotFound) {
		t.Error(err)
	}
	if _, err := c.Get(t.Context(), "k", kv.AtRevision(1)); !errors.Is(err, kv.ErrNotFound) {
		t.Error(err)
	}
	if n := f.Calls("GetMany"); n != 0 {
		t.Errorf("%d shared RPCs, want none", n)
	}
}

// TestLoneGetIsNotShared checks that a Get with options saves the detour through a queue if it is the only one.
func TestLoneGetIsNotShared(t *testing.T) {
	c, f := one(t, Config{})
	for _, opt := range []kv.GetOption{kv.Local(), kv.AtLeast(1), kv.MaxStaleness(time.Second)} {
		if _, err := c.Get(t.Context(), "k", opt); !errors.Is(err, kv.ErrNotFound) {
			t.Error(err)
		}
	}
	if n := f.Calls("GetMany"); n != 0 {
		t.Errorf("%d shared RPCs, want none", n)
	}
}

// TestGetCanceled checks that a caller that gives up does not affect the others.
func TestGetCanceled(t *testing.T) {
	c, f := one(t, Config{})
	hold := make(chan struct{})
	f.Before = func(context.Context, string) error { <-hold; return nil }
	ctx, cancel := context.WithCancel(t.Context())
	left, stayed := make(chan error), make(chan error)
	go func() { _, err := c.Get(ctx, "left"); left <- err }()
	waitFor(t, "the Get to be sent", func() bool { return f.Calls("GetMany") == 1 })
	go func() { _, err := c.Get(t.Context(), "stayed"); stayed <- err }()
	cancel()
	if err := <-left; !errors.Is(err, context.Canceled) || errors.Is(err, kv.ErrOutcomeUnknown) {
		t.Error(err)
	}
	close(hold)
	if err := <-stayed; !errors.Is(err, kv.ErrNotFound) {
		t.Error(err)
	}
}

func TestCloseEndsGets(t *testing.T) {
	c, f := one(t, Config{})
	f.Before = func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }
	var wg sync.WaitGroup
	options := [][]kv.GetOption{nil, {kv.Local()}, {kv.AtLeast(1)}, {kv.MaxStaleness(time.Second)}}
	for i := range 40 {
		wg.Go(func() {
			if _, err := c.Get(t.Context(), fmt.Sprint("k", i), options[i%len(options)]...); !errors.Is(err, kv.ErrClosed) {
				t.Error(err)
			}
		})
	}
	waitFor(t, "the first Gets to be sent", func() bool { return f.Calls("GetMany") > 0 })
	c.Close()
	wg.Wait()
	if _, err := c.Get(t.Context(), "k"); !errors.Is(err, kv.ErrClosed) {
		t.Error(err)
	}
}

func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}
