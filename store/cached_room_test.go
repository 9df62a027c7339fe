package store

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// This file tests which pages get space in the cache.

// Table.Page reads one item more than it returns, and a loop may leave a page at any item and
// continue later.
func TestExportInOverlappingPagesEvictsNothing(t *testing.T) {
	for _, c := range []struct {
		Page
		used int
	}{{Page{Limit: 3}, 2}, {Page{Limit: 32}, 17}, {Page{Limit: 32, Reverse: true}, 10}} {
		synctest.Test(t, func(t *testing.T) {
			s := coldStore(t, Options{CacheBytes: 1 << 20}, 4000, func(int) int { return 600 }).s
			hot := kv.Prefix("0200")
			scanAll(t, s, hot, Page{})
			for rest := kv.All(); ; {
				items, more := mustScan(t, s, rest, c.Page)
				synctest.Wait()
				if !more {
					break
				}
				if last := items[c.used-1].Key; c.Reverse {
					rest = rest.Before(last)
				} else {
					rest = rest.After(last)
				}
			}
			if n := s.eng.Load().index.TestHooks().Stats().Rotations; n > 1 || !isCached(s, hot, Page{}) {
				t.Errorf("%+v: the export has displaced a range in %d rotations", c, n)
			}
		})
	}
}

// List, and a loop over all users, read many short ranges that do not touch.
func TestExportInSeparateRangesEvictsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := coldStore(t, Options{CacheBytes: 1 << 20}, 2000, func(int) int { return 10 }).s
		hot := kv.Prefix("0199")
		scanAll(t, s, hot, Page{})
		for i := range 1900 {
			scanAll(t, s, kv.Key(fmt.Sprintf("%05d", i)), Page{})
		}
		if !isCached(s, hot, Page{}) {
			t.Error("the export has displaced a range")
		}
	})
}

// A loop over two thirds of the cache is larger than one generation.
func TestLargeRangeIsCachedAfterAnExport(t *testing.T) {
	for _, export := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := coldStore(t, Options{CacheBytes: 2 << 20}, 4000, func(int) int { return 600 }).s
			if export {
				scanAll(t, s, kv.All(), Page{})
			}
			keys := s.eng.Load().index.TestHooks().Stats().CacheBytes * 2 / 3 / 750
			loop := kv.Between("01600", fmt.Sprintf("%05d", 1600+keys))
			for range 6 {
				scanAll(t, s, loop, Page{})
			}
			if !isCached(s, loop, Page{}) {
				t.Errorf("%d keys are not cached; after an export: %v", keys, export)
			}
		})
	}
}

// Deletions empty many ranges of the young generation, and the range that spans them belongs to the
// old one.
func TestEmptiedRangesDoNotHideALongerOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memLoader(t, Options{})
		l.each(0, 200, func(i int) *command.Op { return setOp(fmt.Sprint("z", i), "old") })
		forget(t, l.s)
		l.each(0, 20000, func(i int) *command.Op { return setOp(fmt.Sprintf("a%05d", i), "") })
		scanAll(t, l.s, kv.Prefix("a"), Page{})
		l.each(0, 20000, func(i int) *command.Op { return deleteOp(fmt.Sprintf("a%05d", i)) })
		for range 3 {
			mustScan(t, l.s, kv.From("a"), Page{Limit: 10})
		}
		if !isCached(l.s, kv.From("a"), Page{Limit: 10}) {
			t.Error("three scans have not cached the page")
		}
	})
}

// A user of this package may ask for a page of any size, which is cached in parts.
func TestHugePageIsCachedWhole(t *testing.T) {
	for _, p := range []Page{{}, {Reverse: true}} {
		synctest.Test(t, func(t *testing.T) {
			s := coldStore(t, Options{}, 5000, func(key int) int { return key / 4000 * 2000 }).s
			mustScan(t, s, kv.All(), p)
			want, _ := mustScan(t, s, kv.All(), p)
			if got, _ := s.ScanCached(kv.All(), p, math.MaxInt); !equalItems(got.Items, want) {
				t.Errorf("%+v: the memory has %d of %d items", p, len(got.Items), len(want))
			}
		})
	}
}
