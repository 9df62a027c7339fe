package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

const seedKeys, seedLease = 3000, 7

// seedItem returns the item at position i of the seed. Seven keys share each revision, in no
// particular order.
func seedItem(i int) replkv.Item {
	item := replkv.Item{Key: fmt.Sprintf("%07d", i*7919%seedKeys), Value: fmt.Append(nil, i),
		CreateRevision: 2, ModRevision: replkv.Revision(10 + i/7), Version: int64(1 + i%3)}
	if i%10 == 0 {
		item.Lease = seedLease
	}
	if i == seedKeys/2 {
		item.Key += string(make([]byte, 64<<10-len(item.Key)))
	}
	return item
}

// seeded returns a cluster whose only member is down. Its directory is made from a seed, which
// calls before ahead of each item.
func seeded(t *testing.T, fs *disk.Mem, before func(i int)) *cluster.Cluster {
	c := cluster.New(1)
	m := c.At(0)
	m.FS = fs
	cfg := replkv.Config{Dir: "data", ID: m.ID, Addr: m.Addr, InsecurePeers: true, InitialCluster: []replkv.Member{{ID: m.ID, Addr: m.Addr}}}
	seed := store.Seed{Revision: seedKeys, Leases: []replkv.LeaseInfo{{ID: seedLease, TTL: time.Hour, Remaining: time.Hour}}}
	seed.Items = func(fn func(replkv.Item) error) (err error) {
		for i := 0; i < seedKeys && err == nil; i++ {
			before(i)
			err = fn(seedItem(i))
		}
		return err
	}
	if _, err := replkv.Restore(t.Context(), hook.WithEdges(cfg, hook.Edges{FS: fs}), bridge.SeedReader{Seed: seed}); err != nil {
		t.Fatal(err)
	}
	return c
}

// wantSeed checks that db has the items of the seed, with or without the leased ones.
func wantSeed(t *testing.T, db *replkv.DB, leased bool) {
	t.Helper()
	got, want := map[string]replkv.Item{}, map[string]replkv.Item{}
	for i := range seedKeys {
		if item := seedItem(i); leased || item.Lease == 0 {
			want[item.Key] = item
		}
	}
	for item, err := range db.Scan(t.Context(), replkv.All()) {
		if err != nil {
			t.Fatal(err)
		}
		got[item.Key] = item
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the store has %d of %d items, or has changed some", len(got), len(want))
	}
}

// TestSeededCluster uses a cluster that was imported from etcd in all the ways that copy or rewrite
// its state.
func TestSeededCluster(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx := t.Context()
		bucket := new(membucket.Bucket)
		fs := disk.NewMem()
		in := seeded(t, fs, func(int) {})
		in.At(0).FS = disk.CrashHard(fs)
		in.Config = func(_ int, cfg *replkv.Config) { cfg.Archive.Bucket = bucket }
		c := cluster.Manage(t, in).(*replkvtest.Cluster)
		check(in.Start())
		joined := c.DB(c.Join())
		c.WaitReady()
		wantSeed(t, joined, true)
		check(joined.Scrub(ctx))
		var backup bytes.Buffer
		info, err := joined.Backup(ctx, &backup)
		check(err)

		check(joined.Revoke(ctx, seedLease))
		for change, err := range joined.Watch(ctx, replkv.All(), replkv.AfterRevision(info.Revision), replkv.WithPrevious()) {
			check(err)
			if len(change.Events) != seedKeys/10 || !reflect.DeepEqual(change.Events[0].Prev, new(seedItem(0))) {
				t.Errorf("%d events; the first replaces %+v", len(change.Events), change.Events[0].Prev)
			}
			break
		}
		check(cluster.Poll(cluster.Timeout, func() bool { return c.DB(c.Leader()).Status().Archive.Newest.Revision > info.Revision }))
		check(joined.Compact(ctx, info.Revision+1))
		wantSeed(t, joined, false)
		check(bridge.Of(joined).Reclaim(ctx))
		wantSeed(t, joined, false)
		check(joined.Scrub(ctx))

		for _, fromBackup := range []bool{true, false} {
			cfg := hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: disk.NewMem()})
			if fromBackup {
				_, err = replkv.Restore(ctx, cfg, &backup)
			} else {
				_, err = replkv.RestoreArchive(ctx, cfg, archive.Source{Bucket: bucket})
			}
			check(err)
			db, err := replkv.Open(cfg)
			check(err)
			wantSeed(t, db, fromBackup)
			check(db.Close())
		}
	})
}

// TestCrashWhileSeeding checks that an incomplete import cannot be opened, but can be repeated.
func TestCrashWhileSeeding(t *testing.T) {
	fs := disk.NewMem()
	var crashed *disk.Mem
	c := seeded(t, fs, func(i int) {
		if i == seedKeys-1 {
			crashed = disk.Crash(fs, 1)
		}
	})
	c.At(0).FS = crashed
	if err := c.Open(0); !errors.Is(err, replkv.ErrInvalidConfig) {
		t.Fatalf("opening an incomplete import: %v", err)
	}
	c = seeded(t, crashed, func(int) {})
	cluster.Manage(t, c)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	wantSeed(t, c.DB(0), true)
}
