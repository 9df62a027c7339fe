package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// noise returns incompressible bytes that depend only on the seed.
func noise(seed uint64, n int) []byte {
	var key [32]byte
	key[0], key[1], key[2] = byte(seed), byte(seed>>8), byte(seed>>16)
	b := make([]byte, n)
	rand.NewChaCha8(key).Read(b)
	return b
}

// fill writes keys with incompressible values and returns the size on disk.
func fill(t *testing.T, l *leaseLog, keys, size int) int64 {
	t.Helper()
	for k := 0; k < keys; {
		var ops []*command.Op
		for n := 0; n < 256<<10 && k < keys; n += size {
			ops = append(ops, &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "k%06d", k*7919%keys), Value: noise(uint64(k), size)})
			k++
		}
		l.do(1, ops...)
	}
	if _, err := l.s.Flush(); err != nil {
		t.Fatal(err)
	}
	return liveSize(t, l.s)
}

func liveSize(t *testing.T, s *Store) int64 {
	t.Helper()
	n, err := s.LiveSize()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// remove deletes the keys for which the function returns true, and then removes all history.
func remove(t *testing.T, l *leaseLog, keys int, which func(k int) bool) {
	t.Helper()
	var ops []*command.Op
	for k := range keys {
		if which(k) {
			ops = append(ops, &command.Op{Kind: command.Delete, Key: fmt.Appendf(nil, "k%06d", k)})
		}
	}
	l.do(1, ops...)
	l.want(command.OK, 1, &command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision)})
	if err := l.s.Sweep(); err != nil {
		t.Fatal(err)
	}
}

// reclaim keeps calling Reclaim until the state is small enough or a minute has passed. The first
// call may do nothing, because it takes Pebble a moment to estimate the garbage in a newly written
// file.
func reclaim(t *testing.T, s *Store, want int64) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); liveSize(t, s) > want; <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("%d bytes are left, more than %d", liveSize(t, s), want)
		}
		if err := s.Reclaim(t.Context(), 64); err != nil {
			t.Fatal(err)
		}
	}
}

// TestReclaim checks that Reclaim frees the space taken up by deleted and compacted data, even if
// there are no further writes. It tests a store from which all keys were deleted, and one in which
// every tenth key is left. The remaining keys must not change.
func TestReclaim(t *testing.T) {
	sweep.Heavy(t)
	const keys, size = 160, 50_000
	for name, c := range map[string]struct {
		which func(k int) bool
		left  int64 // maximum size afterwards, in percent
	}{
		"emptied": {func(int) bool { return true }, 2},
		"thinned": {func(k int) bool { return k%10 != 0 }, 15},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeaseLog(t)
			before := fill(t, l, keys, size)
			if before < keys*size*9/10 {
				t.Fatalf("%d bytes on disk: the values compress, the test proves nothing", before)
			}
			remove(t, l, keys, c.which)
			want, items, err := l.s.HashAt(l.s.State().Revision)
			if err != nil {
				t.Fatal(err)
			}
			reclaim(t, l.s, before*c.left/100)
			got, n, err := l.s.HashAt(l.s.State().Revision)
			if err != nil || got != want || n != items {
				t.Errorf("%d items instead of %d, %v", n, items, err)
			}
		})
	}
}

// TestReclaimSkipsSmallGarbage checks that Reclaim does nothing if there is only a little garbage,
// and that it returns an error if ctx is canceled or the store is closed.
func TestReclaimSkipsSmallGarbage(t *testing.T) {
	sweep.Heavy(t)
	l := newLeaseLog(t)
	fill(t, l, 100, 20_000)
	remove(t, l, 100, func(k int) bool { return k < 4 })
	e, err := l.s.acquire()
	if err != nil {
		t.Fatal(err)
	}
	if err := l.s.Reclaim(t.Context(), 8); err != nil {
		t.Fatal(err)
	}
	// Pebble may still be running a compaction of its own. Wait until it has finished.
	calm := func() bool {
		m := e.DB.Metrics().Compact
		if m.NumInProgress > 0 {
			return false
		}
		for range 3 {
			if err := l.s.Reclaim(t.Context(), 8); err != nil {
				t.Fatal(err)
			}
		}
		return e.DB.Metrics().Compact.Count == m.Count
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(10 * time.Second); !calm(); <-tick.C {
		if time.Now().After(end) {
			t.Fatal("compactions did not stop at 4% garbage")
		}
	}
	e.Release()
	remove(t, l, 100, func(int) bool { return true })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.s.Reclaim(ctx, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("Reclaim with a canceled ctx: %v", err)
	}
	if err := l.s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := l.s.Reclaim(t.Context(), 1); !errors.Is(err, kv.ErrClosed) {
		t.Errorf("Reclaim after Close: %v", err)
	}
}

// TestReclaimNeedsLittleSpace checks that Reclaim does not need free space in proportion to the
// state. Members call Reclaim when the disk is nearly full, and they stop if a flush finds no space.
func TestReclaimNeedsLittleSpace(t *testing.T) {
	sweep.Alone(t, "writes 350 MB")
	for name, c := range map[string]struct {
		changes, size int
		key           func(change int) int
		compacted     int // percentage of the changes
	}{
		"old history":       {200_000, 1000, func(i int) int { return i % 1000 }, 20},
		"scattered garbage": {15_000, 10_000, func(i int) int { return i * min(1, i%10) }, 100}, // every tenth change goes to key 0
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			fs := faultfs.New(mem)
			l := newLeaseLogOn(t, fs)
			l.s.eng.Load().index.TestHooks().SetSegmentBytes(4 << 20)
			for i := 0; i < c.changes; {
				var ops []*command.Op
				for n := 0; n < 100_000; n, i = n+c.size, i+1 {
					// The keys are long, because compactions rewrite keys but not values in blob files.
					ops = append(ops, &command.Op{Kind: command.Set, Key: noise(uint64(c.key(i)), 900), Value: noise(uint64(i), c.size-900)})
				}
				l.do(1, ops...)
			}
			if _, err := l.s.Flush(); err != nil {
				t.Fatal(err)
			}
			before := used(mem)
			var mu sync.Mutex
			peak := before
			fs.SetFault(func(o faultfs.Op) error {
				if o.Is(faultfs.Sync, "MANIFEST") { // the new files are complete, and the old ones still exist
					mu.Lock()
					defer mu.Unlock()
					peak = max(peak, used(mem))
				}
				return nil
			})
			rev := l.s.State().Revision * kv.Revision(c.compacted) / 100
			l.want(command.OK, 1, &command.Op{Kind: command.Compact, Revision: uint64(rev)})
			if err := l.s.Reclaim(t.Context(), 64); err != nil {
				t.Fatal(err)
			}
			after := liveSize(t, l.s)
			mu.Lock()
			defer mu.Unlock()
			t.Logf("%d MiB before, %d at the peak, %d after", before>>20, peak>>20, after>>20)
			if peak > before+before/3 {
				t.Error("Reclaim needed too much space")
			}
			if after > before-before/20 {
				t.Error("Reclaim freed too little space")
			}
		})
	}
}

// used returns the size of the files of the state.
func used(fs vfs.FS) (bytes int64) {
	dirs, _ := fs.List("state")
	for _, dir := range dirs {
		names, _ := fs.List(fs.PathJoin("state", dir))
		for _, name := range names {
			if info, err := fs.Stat(fs.PathJoin("state", dir, name)); err == nil {
				bytes += info.Size()
			}
		}
	}
	return bytes
}
