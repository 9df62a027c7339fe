package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// scanChecker compares random scans from the memory with those of the index rows.
type scanChecker struct {
	t    *testing.T
	s    *Store
	rng  *rand.Rand
	keys int
	hits map[string]int // by the kind of scan
}

func (c *scanChecker) key() string { return fmt.Sprint(c.rng.IntN(c.keys)) }

func (c *scanChecker) check() {
	a, b := c.key(), c.key()
	ranges := []kv.Range{kv.All(), kv.From(a), kv.Prefix(a), kv.Key(a), kv.All().After(a), kv.Between(min(a, b), max(a, b))}
	r := ranges[c.rng.IntN(len(ranges))]
	p := Page{Limit: c.rng.IntN(20), MaxBytes: 500 * c.rng.IntN(2), Reverse: c.rng.IntN(2) == 0, KeysOnly: c.rng.IntN(4) == 0}
	age := kv.Revision(c.rng.IntN(1 << c.rng.IntN(5)))
	p.Revision = max(1, c.s.State().Revision-age)
	v, err := c.s.View(p.Revision)
	if err != nil {
		if _, ok := c.s.ScanCached(r, p, math.MaxInt); ok || !errors.Is(err, kv.ErrCompacted) {
			c.t.Errorf("a view of revision %d: %v; answered from memory: %v", p.Revision, err, ok)
		}
		return
	}
	defer v.Close()
	for range 1 + c.rng.IntN(3) {
		got, ok := c.s.ScanCached(r, p, math.MaxInt)
		want, more, err := v.scan(r, p, !ok)
		if err != nil {
			c.t.Error(err)
		}
		if !ok {
			continue
		}
		if !equalItems(got.Items, want) || (more && !got.More) || (got.More && len(want) == 0) {
			c.t.Errorf("%v, %+v: the memory has %d items, more %v; the disk has %d, more %v", r, p, len(got.Items), got.More, len(want), more)
		}
		if len(want) > 1 {
			c.hits[fmt.Sprintf("reverse %v, old %v", p.Reverse, age > 0)]++
		}
	}
	got, ok, gotErr := c.s.GetCached(a, p.Revision, math.MaxInt)
	if want, err := v.Get(a); ok && (gotErr != err || !sameItem(got, want)) {
		c.t.Errorf("%s at revision %d: the memory has %v, %v; the disk has %v, %v", a, p.Revision, got, gotErr, want, err)
	}
}

// change returns a random write. Keys with a TTL are due at the next entry.
func (c *scanChecker) change(l *timedLog) *command.Op {
	key := c.key()
	if lease := l.leaseOf(key); lease.ID != 0 {
		return expireOp(lease)
	}
	switch n := c.rng.IntN(100); {
	case n < 20:
		return deleteOp(key)
	case n < 22:
		return &command.Op{Kind: command.DeleteRange, Key: []byte(key), To: []byte(key + "5")}
	case n < 25:
		return &command.Op{Kind: command.Compact, Revision: uint64(max(1, int(c.s.State().Revision)-c.rng.IntN(8)))}
	case n < 45:
		return ttlOp(key, 1000)
	}
	return putOp(key, noise(c.rng.Uint64(), c.rng.IntN(100)))
}

func TestCachedScansMatchTheDisk(t *testing.T) {
	hits := map[string]int{}
	for seed := range uint64(sweep.Size(3, 30)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			keys := []int{14, 60, 700}[seed%3]
			l := newTimedLog(t, Options{SmallPieces: keys == 14}, command.NewestFormat)
			reader := &scanChecker{t, l.s, rand.New(rand.NewPCG(seed, 1)), keys, map[string]int{}}
			writer := &scanChecker{t, l.s, rand.New(rand.NewPCG(seed, 2)), keys, hits}
			expired := 0
			write := func() {
				op := writer.change(l)
				before := l.s.State().Revision
				l.at(uint64(2000*len(l.entries)), op)
				if op.Kind == command.Expire && l.s.State().Revision > before {
					expired++
				}
			}
			for range 2 * keys {
				write()
			}
			for round := 1; round <= 500 && !t.Failed(); round++ {
				var beside sync.WaitGroup
				beside.Go(reader.check)
				write()
				writer.check()
				beside.Wait()
				switch round % 250 {
				case 50, 100, 110:
					forget(t, l.s)
				case 150:
					if err := l.s.Sweep(); err != nil {
						t.Fatal(err)
					}
				case 200: // the store misses some writes, and then gets a snapshot
					l.s = openMem(t, disk.NewMem())
					install(t, reader.s, l.s, streamFor(t, reader.s, l.s))
					for range 10 {
						write()
					}
					install(t, l.s, reader.s, streamFor(t, l.s, reader.s))
					l.s = reader.s
				}
			}
			if len(reader.hits) == 0 || expired == 0 {
				t.Errorf("%d keys have expired, and these scans came from memory: %v", expired, reader.hits)
			}
		})
	}
	if len(hits) < 4 {
		t.Errorf("only these kinds of scans came from memory: %v", hits)
	}
}

func isCached(s *Store, r kv.Range, p Page) bool {
	_, ok := s.ScanCached(r, p, math.MaxInt)
	return ok
}

// scanAll reads a range in pages, and lets the janitor work between them.
func scanAll(t *testing.T, s *Store, r kv.Range, p Page) {
	p.Limit = 100
	for {
		items, more := mustScan(t, s, r, p)
		synctest.Wait()
		if !more {
			return
		}
		r = r.After(items[len(items)-1].Key)
	}
}

func TestExportLeavesTheCacheUseful(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := coldStore(t, Options{CacheBytes: 2 << 20}, 4000, func(int) int { return 600 }).s
		hot, later := kv.Prefix("020"), kv.Prefix("039")
		scanAll(t, s, hot, Page{})
		scanAll(t, s, kv.All(), Page{KeysOnly: true})
		scanAll(t, s, kv.All(), Page{})
		scanAll(t, s, kv.All(), Page{})
		if !isCached(s, hot, Page{}) || isCached(s, later, Page{}) {
			t.Fatal("the exports have displaced a range")
		}
		scanAll(t, s, later, Page{})
		scanAll(t, s, later, Page{})
		if !isCached(s, later, Page{}) {
			t.Error("after the exports, two scans do not cache a range")
		}
	})
}

func TestRangeStaysCachedThroughWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := coldStore(t, Options{}, 50, func(int) int { return 10 })
		scanAll(t, l.s, kv.All(), Page{})
		forget(t, l.s)
		before := l.s.State().Revision
		l.one(setOp("00007a", "new"))
		if found, _ := l.s.ScanCached(kv.All(), Page{Revision: before}, math.MaxInt); len(found.Items) != 50 {
			t.Errorf("the revision before a new key has %d items in memory", len(found.Items))
		}
		l.one(setOp("00008", "longer than the value before"))
		l.one(deleteOp("00009"))
		found, _ := l.s.ScanCached(kv.All(), Page{}, math.MaxInt)
		want, _ := mustScan(t, l.s, kv.All(), Page{})
		for _, item := range found.Items {
			_ = append(item.Value, "more"...) // must not reach the next value
		}
		if !equalItems(found.Items, want) {
			t.Fatalf("the memory has %v", found.Items)
		}
		clear(found.Items[0].Value)
		if item, _ := l.s.Get(want[0].Key, 0); !bytes.Equal(item.Value, want[0].Value) {
			t.Error("a caller has changed the cache")
		}
	})
}

// A scan must not step over any number of ranges while the index is locked.
func TestEmptyRangesAreMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		for i := range 1000 {
			r := kv.Between(fmt.Sprintf("%04d", i), fmt.Sprintf("%04d", i+1))
			mustScan(t, l.s, r, Page{})
			mustScan(t, l.s, r, Page{})
		}
		if n := l.s.eng.Load().index.TestHooks().Stats().Ranges; n != 1 || !isCached(l.s, kv.Between("0000", "1000"), Page{}) {
			t.Errorf("there are %d ranges", n)
		}
	})
}

func TestRangesCountTowardsTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{CacheBytes: 1 << 20})
		for i := range 3000 {
			r := kv.Prefix(fmt.Sprintf("%0200d/", i))
			mustScan(t, l.s, r, Page{})
			mustScan(t, l.s, r, Page{})
		}
		stats := l.s.eng.Load().index.TestHooks().Stats()
		if stats.Ranges == 0 || stats.YoungBytes < 400*stats.Ranges || stats.YoungBytes > stats.CacheBytes/2 {
			t.Errorf("index stats = %+v, want some ranges, and YoungBytes between 400 per range and half of CacheBytes",
				stats)
		}
	})
}

func TestChecksAndDamageBypassTheRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := coldStore(t, Options{OnDamage: func() {}}, 50, func(int) int { return 10 }).s
		e := s.eng.Load()
		for range 3 {
			_, _, wholeErr := s.HashAt(s.State().Revision)
			_, sliceErr := s.HashSlice(0, "")
			if err := errors.Join(wholeErr, sliceErr); err != nil {
				t.Fatal(err)
			}
		}
		if stats := e.index.TestHooks().Stats(); stats.Keys > 0 || stats.Ranges > 0 {
			t.Errorf("comparisons have filled the cache: %+v", stats)
		}
		scanAll(t, s, kv.All(), Page{})
		if !isCached(s, kv.All(), Page{}) {
			t.Fatal("a scan has cached nothing")
		}
		s.failed(e, kv.ErrCorrupt)
		if isCached(s, kv.All(), Page{}) {
			t.Error("a damaged state answers from a range")
		}
		if err := s.Scrub(func(int64, int64) error { return nil }); err != nil || s.Damage() != nil || isCached(s, kv.All(), Page{}) {
			t.Errorf("the range has outlasted the damage; Scrub: %v", err)
		}
	})
}
