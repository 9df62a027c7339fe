package kv_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestIndexesUnderFailover writes at random through all members and a client, while leaders crash
// and an index is added. In the end, each index must equal one that is built from a copy of the
// records.
func TestIndexesUnderFailover(t *testing.T) {
	sweep.Heavy(t)
	forSeeds(t, 30, indexesUnderFailover)
}

// forSeeds runs a test in virtual time with one seed, or with n in an exhaustive run.
func forSeeds(t *testing.T, n int, test func(*testing.T, uint64)) {
	for i := range sweep.Size(1, n) {
		seed := sweep.Seed() + uint64(i)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, seed) }) })
	}
}

func indexesUnderFailover(t *testing.T, seed uint64) {
	c := replkvtest.NewCluster(t, 3)
	var stores [4]atomic.Value
	for i := range 3 {
		stores[i].Store(c.DB(i))
	}
	stores[3].Store(c.Client())
	table := func(i int) kv.IndexedTable[user] { return users(stores[i%4].Load().(kv.KV), byEmail, byAge, byTag) }
	load(t, users(c.DB(0), byEmail, byAge), 100)

	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var written, duplicates atomic.Int64
	for i := range 8 {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Duration(rng.IntN(3)) * 50 * time.Millisecond) {
				err := writeAtRandom(ctx, table(i), rng)
				if _, duplicate := errors.AsType[*kv.UniqueError](err); duplicate {
					duplicates.Add(1)
				} else if err == nil {
					written.Add(1)
				} else if errors.Is(err, kv.ErrInvalidArgument) || errors.Is(err, kv.ErrCorrupt) || errors.Is(err, kv.ErrUnknownIndex) {
					t.Error(err)
				}
			}
		})
	}
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			time.Sleep(500 * time.Millisecond)
			if table(i).Build(ctx) != nil {
				continue
			}
			for p, err := range table(i).Verify(ctx) {
				if err == nil {
					t.Errorf("while writing: %v", p.Err)
				}
			}
		}
	})
	rng := rand.New(rand.NewPCG(seed, 99))
	crashes := 3
	if testing.Short() {
		crashes = 1
	}
	for range crashes {
		time.Sleep(time.Duration(450+rng.IntN(600)) * time.Millisecond)
		leader := c.Leader()
		c.Delay((leader+1)%3, leader, 5*time.Millisecond) // so that the crash interrupts calls
		time.Sleep(100 * time.Millisecond)
		c.Crash(leader)
		c.Heal()
		c.Restart(leader)
		stores[leader].Store(c.DB(leader))
		c.WaitReady()
	}
	stop()
	wg.Wait()
	must(t, table(0).Build(t.Context()))
	if written.Load() < 20 || duplicates.Load() == 0 {
		t.Errorf("only %d writes and %d duplicates", written.Load(), duplicates.Load())
	}

	rev, err := c.DB(0).Revision(t.Context())
	must(t, err)
	copied := users(replkvtest.Open(t), byEmail, byAge, byTag)
	w, leases := kv.NewBulkWriter(t.Context(), copied.Store), map[string]kv.LeaseID{}
	for item, err := range c.DB(0).Scan(t.Context(), kv.Prefix("users/"), kv.AtRevision(rev)) {
		must(t, errors.Join(err, w.Set(item.Key, item.Value)))
		leases[strings.TrimPrefix(item.Key, "users/")] = item.Lease
	}
	must(t, errors.Join(w.Flush(), copied.Build(t.Context())))
	got := map[string]string{}
	for row, err := range c.DB(0).Scan(t.Context(), kv.Prefix("_index/users/rows/"), kv.AtRevision(rev)) {
		must(t, err)
		got[row.Key] = string(row.Value)
		if record := row.Key[strings.LastIndex(row.Key, "\x00\x01")+2:] + string(row.Value); row.Lease != leases[record] {
			t.Errorf("row %q has lease %d, but its record has %d", row.Key, row.Lease, leases[record])
		}
	}
	want := contents(t, copied.Store)
	maps.DeleteFunc(want, func(key, _ string) bool { return !strings.HasPrefix(key, "_index/users/rows/") })
	if !maps.Equal(got, want) {
		t.Errorf("the rows are\n%q, want\n%q", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}

func writeAtRandom(ctx context.Context, table kv.IndexedTable[user], rng *rand.Rand) (err error) {
	key := func() string { return fmt.Sprint(rng.IntN(40)) }
	value := func() user {
		return user{fmt.Sprint(rng.IntN(80), "@"), rng.IntN(5), []string{key(), key(), key()}[:rng.IntN(4)]}
	}
	opts := [][]kv.SetOption{nil, nil, {kv.TTL(2 * time.Second)}, {kv.KeepLease()}, {kv.IfAbsent()}}[rng.IntN(5)]
	switch rng.IntN(5) {
	case 0:
		_, err = table.Delete(ctx, key())
	case 1:
		a := key()
		b := key()
		u := value()
		_, err = table.Store.Update(ctx, func(tx *kv.Tx) error {
			in := table.In(tx)
			return errors.Join(in.Set(a, u), in.Delete(a), in.Set(b, u))
		})
	case 2:
		w := table.BulkWriter(ctx)
		err = errors.Join(w.Set(key(), value(), opts...), w.Delete(key()), w.Set(key(), value()), w.Set(key(), value(), opts...), w.Flush())
	default:
		_, err = table.Set(ctx, key(), value(), opts...)
	}
	return err
}
