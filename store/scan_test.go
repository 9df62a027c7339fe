package store

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// coldStore returns a store whose values are only on the disk, and not in the order of their keys.
func coldStore(t *testing.T, o Options, keys int, size func(key int) int) *loader {
	l := memLoader(t, o)
	noise := rand.NewChaCha8([32]byte{})
	order := rand.New(noise).Perm(keys)
	l.each(0, keys, func(i int) *command.Op {
		value := make([]byte, size(order[i]))
		noise.Read(value)
		return &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "%05d", order[i]), Value: value}
	})
	l.restartWith(func(memo []byte) []byte { return memo })
	synctest.Wait()
	return l
}

func mustScan(t *testing.T, s *Store, r kv.Range, p Page) ([]kv.Item, bool) {
	t.Helper()
	items, _, more, err := s.Scan(r, p)
	if err != nil {
		t.Fatal(err)
	}
	return items, more
}

func TestScanOverlapsSlowReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(disk.NewMem())
		l := coldStore(t, Options{FS: fs}, 2000, func(int) int { return 1000 })
		fs.SetFault(faultfs.Slow(time.Millisecond, faultfs.Of(faultfs.Read, ".blob")))
		began := time.Now()
		if items, _ := mustScan(t, l.s, kv.All(), Page{Limit: 100}); len(items) != 100 || time.Since(began) > 25*time.Millisecond {
			t.Errorf("%d values took as long as %v reads", len(items), time.Since(began).Milliseconds())
		}
	})
}

func TestScanFillsOnlyFreeCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := coldStore(t, Options{CacheBytes: 2 << 20}, 4000, func(int) int { return 1000 })
		cached := func(key string) bool { _, ok, _ := l.s.GetCached(key, 0, math.MaxInt); return ok }
		if _, err := l.s.Get("03999", 0); err != nil || cached("00007") {
			t.Fatalf("the cache is not empty: %v", err)
		}
		for i := range 39 {
			mustScan(t, l.s, kv.From(fmt.Sprintf("%05d", 100*i)), Page{Limit: 100})
			synctest.Wait()
		}
		if !cached("00007") || !cached("03999") || cached("03000") {
			t.Errorf("cached: an early key %v, the key in use %v, a late key %v", cached("00007"), cached("03999"), cached("03000"))
		}
	})
}

// TestPagesOfUnevenValues checks that a page ends at the same item whether or not its values are in
// memory.
func TestPagesOfUnevenValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		size := func(key int) int { return []int{0, 3, 200, 9000}[key/25%4] }
		l := coldStore(t, Options{}, 400, size)
		for _, when := range []string{"cold", "cached"} {
			for from := 0; from < 400; {
				want, bytes := from, 0
				for ; want < 400 && bytes < 20_000; want++ {
					bytes += 5 + size(want)
				}
				items, more := mustScan(t, l.s, kv.From(fmt.Sprintf("%05d", from)), Page{MaxBytes: 20_000})
				wrong := slices.ContainsFunc(items, func(it kv.Item) bool { from++; return len(it.Value) != size(from-1) })
				if wrong || from != want || more != (want < 400) {
					t.Fatalf("%s: the page ends at %d, want %d; more: %v; wrong value: %v", when, from, want, more, wrong)
				}
			}
		}
	})
}
