// Package systemtest contains tests for implementations of system.System.
package systemtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/replkv/replkv/bench/system"
)

// Run opens a cluster, writes on the leader, and reads on every member and over TCP. It takes
// several seconds, and is skipped with -short.
func Run(t *testing.T, open func(dir string) (system.System, error)) { run(t, open, false) }

// RunStale is Run for a system whose reads may be stale. It repeats each read until it sees the write.
func RunStale(t *testing.T, open func(dir string) (system.System, error)) { run(t, open, true) }

func run(t *testing.T, open func(dir string) (system.System, error), stale bool) {
	if testing.Short() {
		t.Skip("opens a cluster")
	}
	dir := t.TempDir()
	s, err := open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	want := func(where, value string, get func(context.Context, string) ([]byte, error)) {
		t.Helper()
		got, err := get(ctx, "key")
		for stale && err == nil && string(got) != value { // ends with ctx
			got, err = get(ctx, "key")
		}
		if err != nil || string(got) != value {
			t.Errorf("on %s: %q, %v; want %q", where, got, err, value)
		}
	}
	if err := s.Set(ctx, "key", []byte("value")); err != nil {
		t.Fatal(err)
	}
	want("the leader", "value", s.Get)
	for i := range s.Readers() {
		want(fmt.Sprint("member ", i), "value", func(ctx context.Context, key string) ([]byte, error) { return s.GetAny(ctx, i, key) })
	}
	if v, err := s.Get(ctx, "missing"); err == nil && v != nil {
		t.Errorf("Get of a missing key returned %q", v)
	}
	// The sync check tells members apart by their directories.
	for i := range 2*s.Majority() - 1 {
		if _, err := os.Stat(system.MemberDir(dir, i)); errors.Is(err, os.ErrNotExist) {
			t.Errorf("member %d does not have its own directory", i)
		}
	}
	r, ok := s.(system.Remoter)
	if !ok {
		return
	}
	kv, err := r.Remote()
	if err != nil {
		t.Fatal(err)
	}
	if err := kv.Set(ctx, "key", []byte("changed")); err != nil {
		t.Fatal(err)
	}
	want("the client", "changed", kv.Get)
}
