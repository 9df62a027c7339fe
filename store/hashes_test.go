package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// definedSlice returns the first slice of items, as all releases must compute it.
func definedSlice(items []kv.Item) (s Slice) {
	var b []byte
	for ; s.Items < min(len(items), 1000) && s.Bytes < 1<<20; s.Items++ {
		it := items[s.Items]
		b = append(binary.AppendUvarint(b, uint64(len(it.Key))), it.Key...)
		b = append(binary.AppendUvarint(b, uint64(len(it.Value))), it.Value...)
		for _, n := range []int64{int64(it.CreateRevision), int64(it.ModRevision), it.Version, int64(it.Lease)} {
			b = binary.AppendUvarint(b, uint64(n))
		}
		s.Bytes += len(it.Key) + len(it.Value)
	}
	if s.Items < len(items) {
		s.Next = items[s.Items-1].Key + "\x00"
	}
	s.Sum = sha256.Sum256(b)
	return s
}

// TestSlicesDoNotDependOnBatches uses sizes that mislead the estimate of how many values a slice
// needs, and a revision whose values have partly been replaced.
func TestSlicesDoNotDependOnBatches(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, size := range map[string]func(key int) int{
		"empty":             func(int) int { return 0 },
		"exactly one slice": func(int) int { return 1<<20/512 - 5 },
		"growing":           func(key int) int { return 1 + key/1100*50_000 },
		"shrinking":         func(key int) int { return max(0, 9-key) * 100_000 },
		"larger than one":   func(key int) int { return (key + 1) % 500 / 499 * (1<<20 + 1) },
		"random":            func(int) int { return random.IntN(1 << random.IntN(15)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const keys = 1200
				l := coldStore(t, Options{}, keys, size)
				rev := l.s.State().Revision
				items := make([]kv.Item, keys)
				for i := range items {
					var err error
					if items[i], err = l.s.Get(fmt.Sprintf("%05d", i), 0); err != nil {
						t.Fatal(err)
					}
				}
				l.each(0, keys/7, func(i int) *command.Op {
					return &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "%05d", 7*i), Value: []byte("later")}
				})
				for from := ""; len(items) > 0; {
					want := definedSlice(items)
					if got, err := l.s.HashSlice(rev, from); got != want || err != nil {
						t.Fatalf("from %q: got %+v and %v, want %+v", from, got, err, want)
					}
					from, items = want.Next, items[want.Items:]
				}
			})
		})
	}
}

func TestSliceReadsEachFileInOneStretch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(disk.NewMem())
		l := coldStore(t, Options{FS: fs, MemTableBytes: 1 << 20}, 3000, func(int) int {
			synctest.Wait() // or else a late flush writes several memtables into one file
			return 2000
		})
		var mu sync.Mutex
		var read []string
		fs.SetFault(func(o faultfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if o.Kind == faultfs.Read && strings.HasSuffix(o.Path, ".blob") {
				read = append(read, o.Path)
			}
			return nil
		})
		if _, err := l.s.HashSlice(0, ""); err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		defer mu.Unlock()
		stretches := slices.Compact(read)
		files := slices.Compact(slices.Sorted(slices.Values(stretches)))
		if len(files) < 4 || len(stretches) > len(files)+1 { // the first value is read alone
			t.Errorf("it has read %d files in %d stretches", len(files), len(stretches))
		}
	})
}

// TestDamageFailsOnlyItsSlice begins with a small value, so that the first slice reads ahead into
// the second.
func TestDamageFailsOnlyItsSlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		l := coldStore(t, Options{FS: fs}, 300, func(key int) int { return min(8000, 10+8000*key) })
		want, err := l.s.HashSlice(0, "")
		if err != nil {
			t.Fatal(err)
		}
		later, _ := mustScan(t, l.s, kv.From(want.Next), Page{Limit: 100})
		oldest := slices.MinFunc(later, func(a, b kv.Item) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
		l.restart()
		synctest.Wait()
		damageValue(t, fs, l.s, oldest.Value)
		if got, err := l.s.HashSlice(0, ""); got != want || err != nil {
			t.Errorf("the intact slice: got %+v and %v, want %+v", got, err, want)
		}
		if _, err := l.s.HashSlice(0, want.Next); !errors.Is(err, kv.ErrCorrupt) {
			t.Errorf("the damaged slice: %v", err)
		}
	})
}

// TestSliceIsReadAgainAfterError covers a value beyond the slice that the disk cannot read.
func TestSliceIsReadAgainAfterError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(disk.NewMem())
		l := coldStore(t, Options{FS: fs}, 300, func(key int) int { return min(8000, 10+8000*key) })
		want, err := l.s.HashSlice(0, "")
		if err != nil {
			t.Fatal(err)
		}
		l.restart()
		synctest.Wait()
		var reads atomic.Int32
		fs.SetFault(func(o faultfs.Op) error {
			if o.Kind == faultfs.Read && strings.HasSuffix(o.Path, ".blob") && reads.Add(1) == 20 {
				return syscall.EIO
			}
			return nil
		})
		if got, err := l.s.HashSlice(0, ""); got != want || err != nil || reads.Load() < 20 {
			t.Errorf("after %d reads: got %+v and %v, want %+v", reads.Load(), got, err, want)
		}
	})
}

// damageValue changes a bit of a value that does not compress, in the file that holds it.
func damageValue(t *testing.T, fs disk.FS, s *Store, value []byte) {
	dir := s.eng.Load().Dir
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		content, _ := disk.ReadFile(fs, path, 1<<30) // an unreadable file has no value
		if at := bytes.Index(content, value[100:120]); at >= 0 {
			flipBit(t, fs, path, int64(at))
			return
		}
	}
	t.Fatal("no file has the value")
}
