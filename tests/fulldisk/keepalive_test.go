package fulldisk

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestKeepAlivesLeaveTheReserve logs keep-alives on a full disk, without a pause, until they have
// written several times its reserve.
func TestKeepAlivesLeaveTheReserve(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, smallest)
		const callers, keysOfEach, rounds = 200, 10, 25
		ctx, db := w.Context(), w.single
		logins := replkv.NewBulkWriter(ctx, db)
		for i := range callers * keysOfEach {
			key := fmt.Appendf(nil, "login/%d/", i)
			for len(key) < 1000 {
				key = append(key, byte(w.Rand.Uint32()))
			}
			w.must("Set", logins.Set(string(key), nil, replkv.TTL(time.Hour)))
		}
		w.must("Flush", logins.Flush())
		leases, err := db.Leases(ctx)
		w.must("Leases", err)
		w.leave(0, 12*mib)
		if _, err := db.Set(ctx, "more", nil); !errors.Is(err, replkv.ErrQuota) {
			w.Fatalf("the disk is not full: %v", err)
		}
		var wg sync.WaitGroup
		for caller := range callers {
			wg.Go(func() {
				for i := range rounds * keysOfEach {
					if _, err := db.KeepAliveOnce(ctx, leases[caller*keysOfEach+i%keysOfEach].ID); err != nil {
						w.Errorf("keep-alive %d: %v", i, err)
						return
					}
				}
			})
		}
		wg.Wait()
		w.sleep(5 * time.Second)
		usage, err := w.disks[0].GetDiskUsage("")
		w.must("GetDiskUsage", err)
		if usage.AvailBytes < 8*mib {
			w.Errorf("%d KiB are left of the reserve", usage.AvailBytes>>10)
		}
	})
}

// logins writes keys with a TTL, and returns their leases in a random order.
func (w *world) logins(ttl time.Duration, n, keyBytes int) []replkv.LeaseInfo {
	writer := replkv.NewBulkWriter(w.Context(), w.db())
	key := make([]byte, keyBytes)
	for range n {
		w.noise.Read(key)
		w.must("Set", writer.Set("login/"+string(key), nil, replkv.TTL(ttl)))
	}
	w.must("Flush", writer.Flush())
	leases, err := w.db().Leases(w.Context())
	w.must("Leases", err)
	w.Shuffle(n, func(i, j int) { leases[i], leases[j] = leases[j], leases[i] })
	return leases
}

// keepAlive renews each lease once, with many callers. Each stops at its first error, and one of
// those is returned.
func (w *world) keepAlive(db *replkv.DB, leases []replkv.LeaseInfo) error {
	errs := make([]error, 200)
	var wg sync.WaitGroup
	for caller := range errs {
		wg.Go(func() {
			for i := caller; i < len(leases) && errs[caller] == nil; i += len(errs) {
				_, errs[caller] = db.KeepAliveOnce(w.Context(), leases[i].ID)
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// TestKeepAlivesOfLongKeys has less space than a copy of the keys would take.
func TestKeepAlivesOfLongKeys(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, setting{members: 1, total: 256 * mib, free: 256 * mib})
		leases := w.logins(time.Hour, 16_000, 1000)
		w.sleep(30 * time.Second)
		w.leave(0, 10*mib)
		w.must("KeepAliveOnce", w.keepAlive(w.single, leases))
		w.sleep(5 * time.Second)
	})
}

// TestKeepAlivesWaitForSpace has too little space for compactions: in a single store, or on both
// followers.
func TestKeepAlivesWaitForSpace(t *testing.T) {
	sweep.Heavy(t)
	for _, members := range []int{1, 3} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 0, setting{members: members, total: 64 * mib, free: 64 * mib})
				leases := w.logins(time.Hour, 20_000, 120)
				db, roomy := w.single, -1
				if members > 1 {
					roomy = w.leader()
					db = w.cluster.DB(roomy)
				}
				lock, err := db.Grant(w.Context(), time.Hour)
				w.must("Grant", err)
				w.sleep(30 * time.Second) // the flushes of the load need more space than is left below
				for i := range members {
					if i != roomy {
						w.leave(i, 3*mib+mib/2)
					}
				}
				for round := 0; round < 3 && err == nil; round++ {
					err = w.keepAlive(db, leases)
				}
				w.say("the keep-alives have ended with %v", err)
				w.sleep(5 * time.Second)
				_, err = db.KeepAliveOnce(w.Context(), lock)
				w.must("the keep-alive of a lock", err)
				if _, err := db.KeepAliveOnce(w.Context(), lock+1); !errors.Is(err, replkv.ErrLeaseNotFound) {
					w.Errorf("the keep-alive of an unknown lease: %v", err)
				}
				for i := range members {
					w.enlarge(i)
				}
				w.must("KeepAliveOnce with space", w.keepAlive(db, leases[:200]))
			})
		})
	}
}

// TestKeepAlivesLeaveSpaceToExpire has just enough space for the compactions that the expiry of all
// keys needs.
func TestKeepAlivesLeaveSpaceToExpire(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 0, smallest)
		leases := w.logins(time.Minute, 20_000, 120)
		w.leave(0, 5*mib)
		for range 2 {
			w.say("the keep-alives have ended with %v", w.keepAlive(w.single, leases))
		}
		w.await("the keys do not expire", 3*time.Minute, func() error {
			w.compact()
			w.sleep(15 * time.Second)
			if n := w.single.Status().Leases; n > 0 {
				return fmt.Errorf("%d are left", n)
			}
			return nil
		})
	})
}
