package fulldisk

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestKeepAlivesLeaveTheReserve logs keep-alives on a full disk, without a pause, until they have written several times its reserve.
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
