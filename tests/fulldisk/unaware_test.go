package fulldisk

import (
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestDeletingThroughUnawareMember deletes a range through a member that has had no reason to hear of
// the full disks. Members 0 to 2 have those, 3 leads, and 4 has had no call.
func TestDeletingThroughUnawareMember(t *testing.T) {
	sweep.Heavy(t)
	for name, through := range map[string]func(w *world) int{
		"idle": func(*world) int { return 4 },
		"restarted": func(w *world) int {
			w.stop(4, true)
			w.start(4)
			return 4
		},
		"that has missed the keys": func(w *world) int {
			w.start(4)
			return 4
		},
		"new leader": func(w *world) int {
			w.must("TransferLeadership", w.cluster.DB(3).TransferLeadership(w.Context(), w.cluster.At(4).ID))
			return 4
		},
		"follower of a leader that has returned": func(w *world) int {
			w.must("TransferLeadership", w.cluster.DB(3).TransferLeadership(w.Context(), w.cluster.At(4).ID))
			time.Sleep(1100 * time.Millisecond)
			w.must("TransferLeadership", w.cluster.DB(4).TransferLeadership(w.Context(), w.cluster.At(3).ID))
			w.stop(4, true)
			w.start(4)
			return 4
		},
		"follower of a new leader": func(w *world) int {
			w.must("TransferLeadership", w.cluster.DB(3).TransferLeadership(w.Context(), w.cluster.At(4).ID))
			w.stop(3, true)
			w.start(3)
			return 3
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 0, setting{members: 5, total: 64 * mib, free: 64 * mib})
				w.enlarge(3)
				w.enlarge(4)
				w.must("Lead", w.cluster.Lead(3))
				if name == "that has missed the keys" {
					w.stop(4, true)
				}
				for range 40 {
					txn, _ := w.txn(shape{keyBytes: 1000})
					_, err := w.cluster.DB(3).Txn(w.Context(), txn)
					w.must("Txn", err)
				}
				for member := range 3 {
					w.leave(member, 12*mib)
				}
				db := w.cluster.DB(through(w))
				if _, err := db.DeleteRange(w.Context(), replkv.Prefix(dataPrefix)); !errors.Is(err, replkv.ErrQuota) {
					w.Errorf("DeleteRange has returned %v", err)
				}
				w.sleep(5 * time.Second)
			})
		})
	}
}

// TestOnlyRangesAskForSpace counts the rounds of reads that the writes of a follower cause.
func TestOnlyRangesAskForSpace(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 10_000 * mib, free: 10_000 * mib})
		w.must("Lead", w.cluster.Lead(0))
		db := w.cluster.DB(1)
		rounds := func(op replkv.Op) uint64 {
			before := db.Metrics().ReadRounds
			for range 10 {
				_, err := db.Txn(w.Context(), replkv.Txn{Then: []replkv.Op{op}})
				w.must("Txn", err)
			}
			return db.Metrics().ReadRounds - before
		}
		if n := rounds(replkv.SetOp("k", nil)) + rounds(replkv.DeleteOp(replkv.Key("k"))); n != 0 {
			t.Errorf("writes of single keys have caused %d rounds", n)
		}
		if n := rounds(replkv.DeleteOp(replkv.Prefix("k"))); n != 1 {
			t.Errorf("deletions of a range have caused %d rounds", n)
		}
	})
}

// TestDeletingThroughMemberThatStaysBehind checks that a deletion does not wait for the space that
// only a deletion can make.
func TestDeletingThroughMemberThatStaysBehind(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 64 * mib, free: 64 * mib})
		w.must("Lead", w.cluster.Lead(0))
		w.stop(2, false)
		w.write(shape{keyBytes: 16, valueBytes: 10_000, writers: 1, pause: 100 * time.Millisecond}, math.MaxInt64)
		w.leave(2, 14*mib)
		w.start(2)
		w.sleep(10 * time.Second)
		began := time.Now()
		_, err := w.cluster.DB(2).DeleteRange(w.Context(), replkv.Prefix(dataPrefix))
		if !errors.Is(err, replkv.ErrQuota) || !strings.Contains(err.Error(), "another member") || time.Since(began) > 4*time.Second {
			t.Errorf("DeleteRange has returned %v after %v", err, time.Since(began))
		}
	})
}

// TestDeletingThroughFullMemberThatHasJustReturned checks that it does not disregard the keys that it has missed.
func TestDeletingThroughFullMemberThatHasJustReturned(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 64 * mib, free: 64 * mib})
		w.must("Lead", w.cluster.Lead(0))
		w.stop(2, true)
		for range 80 {
			txn, _ := w.txn(shape{keyBytes: 1000})
			_, err := w.cluster.DB(0).Txn(w.Context(), txn)
			w.must("Txn", err)
		}
		w.leave(0, 8*mib)
		w.leave(1, 8*mib)
		w.leave(2, 14*mib)
		w.cluster.Delay(0, 2, 300*time.Millisecond)
		w.start(2)
		if _, err := w.cluster.DB(2).DeleteRange(w.Context(), replkv.Prefix(dataPrefix)); !errors.Is(err, replkv.ErrQuota) {
			t.Errorf("DeleteRange has returned %v", err)
		}
		w.sleep(5 * time.Second)
	})
}

// TestShutdownWaitsForDeletionThatAsksForSpace begins Shutdown during that round trip.
func TestShutdownWaitsForDeletionThatAsksForSpace(t *testing.T) {
	sweep.Heavy(t)
	for through := range 2 {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 0, setting{members: 3, total: 10_000 * mib, free: 10_000 * mib})
			w.must("Lead", w.cluster.Lead(0))
			w.cluster.Delay(1, 0, 20*time.Millisecond)
			w.cluster.Delay(2, 0, 20*time.Millisecond)
			db := w.cluster.DB(through)
			_, err := db.Set(w.Context(), dataPrefix+"k", nil)
			w.must("Set", err)
			deleted := make(chan error, 1)
			go func() {
				_, err := db.DeleteRange(w.Context(), replkv.Prefix(dataPrefix))
				deleted <- err
			}()
			synctest.Wait()
			stopped := make(chan error, 1)
			go func() { stopped <- db.Shutdown(w.Context()) }()
			synctest.Wait()
			if _, err := db.Set(w.Context(), "late", nil); !errors.Is(err, replkv.ErrClosed) {
				t.Errorf("a Set during Shutdown has returned %v", err)
			}
			w.must("Shutdown", <-stopped)
			w.must("DeleteRange", <-deleted)
		})
	}
}

// TestDeletingDisregardsOneLowFollower checks that a new leader finds out that an idle follower has
// plenty of space.
func TestDeletingDisregardsOneLowFollower(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 3, total: 64 * mib, free: 64 * mib})
		w.enlarge(0)
		w.enlarge(1)
		w.must("Lead", w.cluster.Lead(0))
		db := w.cluster.DB(0)
		for range 20 { // more than the follower reports space for, but too few to stop it
			txn, _ := w.txn(shape{keyBytes: 1000})
			_, err := db.Txn(w.Context(), txn)
			w.must("Txn", err)
		}
		w.leave(2, 8*mib)
		w.must("TransferLeadership", db.TransferLeadership(w.Context(), w.cluster.At(1).ID))
		time.Sleep(500 * time.Millisecond)
		_, err := w.cluster.DB(1).DeleteRange(w.Context(), replkv.Prefix(dataPrefix))
		w.must("DeleteRange", err)
	})
}
