package store

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// Keys are created, replaced and deleted between a scan's reads and the caching of its page.
func TestPageIsCachedAfterLaterWrites(t *testing.T) {
	for rotations := range 3 {
		synctest.Test(t, func(t *testing.T) {
			l := coldStore(t, Options{}, 5, func(int) int { return 10 })
			src := l.s.eng.Load().index.Source()
			began := l.s.State().Revision
			fill := src.Filler()
			items, _, err := l.s.Inspect(kv.All(), Page{})
			if err != nil {
				t.Fatal(err)
			}
			for _, item := range items {
				v, err := src.Newest([]byte(item.Key))
				if err != nil {
					t.Fatal(err)
				}
				fill.Added(&v)
			}
			l.one(deleteOp("00003"))
			l.one(deleteOp("00002"))
			l.one(setOp("00002", "again"))
			l.one(setOp("00001", "replaced"))
			l.one(setOp("00000a", "created"))
			for range rotations {
				forget(t, l.s)
			}
			synctest.Wait()
			fill.Finish(row.AllKeys, index.Page{Revision: began}, items, false)
			if got := isCached(l.s, kv.All(), Page{}); got != (rotations < 2) {
				t.Errorf("cached after %d rotations: %v", rotations, got)
			}
			for rev := began; rev <= l.s.State().Revision; rev++ {
				want, _, err := l.s.Inspect(kv.All(), Page{Revision: rev})
				got, ok := l.s.ScanCached(kv.All(), Page{Revision: rev}, math.MaxInt)
				if err != nil || (ok && !equalItems(got.Items, want)) {
					t.Errorf("revision %d: the memory has %v; the disk has %v, %v", rev, got.Items, want, err)
				}
			}
		})
	}
}
