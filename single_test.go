package replkv

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/transport/memnet"
)

func openSingle(t *testing.T, dir string) *DB {
	t.Helper()
	db, err := Open(Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return db
}

func TestSingle(t *testing.T) {
	sweep.Heavy(t)
	dir := t.TempDir()
	ctx := context.Background()
	db := openSingle(t, dir)
	if err := db.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	rev, err := db.Set(ctx, "a", []byte("1"))
	if err != nil || rev != 2 {
		t.Fatalf("first Set: revision %d, %v", rev, err)
	}
	item, err := db.Get(ctx, "a")
	if err != nil || string(item.Value) != "1" || item.Version != 1 || item.CreateRevision != 2 {
		t.Fatalf("Get: %+v, %v", item, err)
	}
	if _, err := db.Set(ctx, "a", nil, IfAbsent()); !errors.Is(err, ErrConflict) || OutcomeOf(err) != OutcomeNotDone {
		t.Fatalf("Set IfAbsent on a present key: %v", err)
	}
	for i := range 2500 {
		if _, err := db.Set(ctx, fmt.Sprintf("k%05d", i), []byte("v")); err != nil {
			t.Fatal(err)
		}
	}
	n := 0
	for item, err := range db.Scan(ctx, Prefix("k")) {
		if err != nil || item.Key != fmt.Sprintf("k%05d", n) {
			t.Fatalf("Scan item %d: %+v, %v", n, item, err)
		}
		n++
	}
	if n != 2500 {
		t.Fatalf("Scan returned %d items", n)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	db = openSingle(t, dir)
	if item, err = db.Get(ctx, "k02499"); err != nil || item.ModRevision != 2502 {
		t.Fatalf("after reopening: %+v, %v", item, err)
	}
	sctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := db.Shutdown(sctx); err != nil {
		t.Fatal(err)
	}
}

// TestSingleGrows checks that a store without Addr can be given one later, and that others can then
// join it.
func TestSingleGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		open := func(cfg Config) *DB {
			t.Helper()
			db, err := Open(onNetwork(t, network, cfg))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { db.Close() })
			return db
		}
		single := func(dir string) [16]byte {
			db, err := Open(Config{Dir: dir, ID: "a"})
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			if _, err := db.Set(t.Context(), "k", []byte("v")); err != nil {
				t.Fatal(err)
			}
			return db.Status().Cluster
		}
		dir := t.TempDir()
		if cluster := single(dir); cluster == single(t.TempDir()) {
			t.Error("two stores have the same cluster ID")
		}
		a := open(Config{Dir: dir, ID: "a"})
		b := open(Config{Dir: t.TempDir(), ID: "b", Join: []string{a.cfg.Addr}})
		until(t, "the new member does not vote", func() bool {
			return slices.ContainsFunc(b.Status().Members, func(m MemberStatus) bool { return m.ID == "b" && !m.Nonvoter })
		})
		if item, err := b.Get(t.Context(), "k"); err != nil || string(item.Value) != "v" {
			t.Errorf("%+v, %v", item, err)
		}
		if m := b.Status().Members; len(m) != 2 || m[0].Addr != a.cfg.Addr {
			t.Errorf("members: %+v", m)
		}
	})
}

// TestLongestTimeouts checks that the longest allowed durations do not overflow when the code adds
// to or multiplies them.
func TestLongestTimeouts(t *testing.T) {
	db, err := Open(Config{Dir: t.TempDir(), RequestTimeout: math.MaxInt64, ElectionTimeout: math.MaxInt64, WriteDeadline: math.MaxInt64,
		HistoryAge: math.MaxInt64})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for range 2 {
		if _, err := db.Set(context.Background(), "k", nil); err != nil {
			t.Fatalf("Set: %v", err)
		}
	}
	if _, err := db.Get(context.Background(), "k"); err != nil {
		t.Errorf("Get: %v", err)
	}
}

// onNetwork gives a member an address, a listener and a dialer on a network in memory.
func onNetwork(t *testing.T, network *memnet.Network, cfg Config) Config {
	t.Helper()
	cfg.Addr, cfg.Dial, cfg.InsecurePeers = cfg.ID+":1", network.Dialer(cfg.ID), true
	var err error
	if cfg.Listener, err = network.Listen(cfg.Addr); err != nil {
		t.Fatal(err)
	}
	return cfg
}
