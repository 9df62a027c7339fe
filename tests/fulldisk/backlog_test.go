package fulldisk

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// These tests delete long keys faster than Pebble can compact their rows.

func TestExpiryLeavesSpaceForSlowCompactions(t *testing.T) {
	sweep.Heavy(t)
	besideSlowCompactions(t, 30*time.Second, func(w *world) { w.sleep(30 * time.Second) })
}

// TestLongestKeysExpireAtOnce checks that the member keeps running and recovers, although one full
// round of expiry would take most of the reserve.
func TestLongestKeysExpireAtOnce(t *testing.T) {
	sweep.Heavy(t)
	play(t, 0, smallest, func(w *world) {
		w.write(shape{keyBytes: 4000, valueBytes: 16, ttl: 30 * time.Second, writers: 1}, math.MaxInt64)
		w.disks[0].compactionDelay.Store(int64(10 * time.Millisecond))
		for range 3 {
			w.sleep(30 * time.Second)
			w.compact()
			w.sleep(20 * time.Second)
		}
	})
}

func TestDeletionsLeaveSpaceForSlowCompactions(t *testing.T) {
	sweep.Heavy(t)
	besideSlowCompactions(t, 24*time.Hour, func(w *world) {
		for i := range 256 {
			err := w.clear(fmt.Sprintf("%s%02x", dataPrefix, i))
			if errors.Is(err, replkv.ErrQuota) {
				return
			}
			w.must("ClearRange", err)
		}
	})
}

// TestManyDeletersAtOnce checks that the member keeps running and recovers. The later rounds begin
// above the reserve, so all deletions are in progress before a measurement shows any.
func TestManyDeletersAtOnce(t *testing.T) {
	sweep.Heavy(t)
	play(t, 0, smallest, func(w *world) {
		w.write(shape{keyBytes: 1000, valueBytes: 16, ttl: 24 * time.Hour, writers: 1, pause: 10 * time.Millisecond}, math.MaxInt64)
		for key, item := range w.items {
			item.unknown = true
			w.items[key] = item
		}
		w.disks[0].compactionDelay.Store(int64(10 * time.Millisecond))
		for range 3 {
			var deleters sync.WaitGroup
			db := w.db()
			for i := range 256 {
				deleters.Go(func() {
					_, err := db.ClearRange(w.Context(), replkv.Prefix(fmt.Sprintf("%s%02x", dataPrefix, i)))
					if err != nil && !errors.Is(err, replkv.ErrQuota) {
						w.Errorf("ClearRange returned %v, want nil or ErrQuota", err)
					}
				})
			}
			deleters.Wait()
			w.compact()
			w.sleep(20 * time.Second)
		}
	})
}

// TestBesidePausedDeletion checks that a small deletion overtakes a large one that waits for
// compactions, and that Shutdown does not.
func TestBesidePausedDeletion(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, smallest)
		_, err := w.db().Set(t.Context(), "login", nil)
		w.must("Set", err)
		w.write(shape{keyBytes: 1000, valueBytes: 16, ttl: time.Hour, writers: 1, pause: 10 * time.Millisecond}, math.MaxInt64)
		w.disks[0].compactionDelay.Store(int64(100 * time.Millisecond))
		db := w.db()
		for i := range 256 {
			deleted := make(chan error, 1)
			go func() {
				_, err := db.DeleteRange(t.Context(), replkv.Prefix(fmt.Sprintf("%s%02x", dataPrefix, i)))
				deleted <- err
			}()
			select {
			case err := <-deleted:
				w.must("a deletion before the first pause", err)
			case <-time.After(50 * time.Millisecond):
				began := time.Now()
				_, err := db.Delete(t.Context(), "login")
				if took := time.Since(began); err != nil || took > 20*time.Millisecond {
					t.Errorf("deleting one short key took %v and returned %v, want nil within 20 ms", took, err)
				}
				w.must("Shutdown", db.Shutdown(t.Context()))
				if err := <-deleted; err != nil && !errors.Is(err, replkv.ErrQuota) {
					t.Errorf("a deletion that began before Shutdown returned %v, want nil or ErrQuota", err)
				}
				return
			}
		}
		t.Error("no deletion has paused, want one")
	})
}

// besideSlowCompactions fills the disk, and then alternates between deleteSome and Compact.
func besideSlowCompactions(t *testing.T, ttl time.Duration, deleteSome func(w *world)) {
	play(t, 0, smallest, func(w *world) {
		w.write(shape{keyBytes: 1000, valueBytes: 16, ttl: ttl, writers: 1, pause: 10 * time.Millisecond}, math.MaxInt64)
		w.disks[0].compactionDelay.Store(int64(10 * time.Millisecond))
		for range 3 {
			deleteSome(w)
			w.compact()
			w.sleep(20 * time.Second)
		}
		// The store may recover from that, but only by chance.
		if least := w.disks[0].usage()["(least free)"] << 10; least <= 2*disk.LastMargin {
			w.Errorf("a compaction has run out of space: %d bytes were free, want more than %d", least, 2*disk.LastMargin)
		}
	})
}
