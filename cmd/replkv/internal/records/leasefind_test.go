package records

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/store/leasetable"
)

// The first and the last key share a lease, which ends during the export.
func TestExportFindsLeasesInPages(t *testing.T) {
	sweep.Heavy(t)
	const keys = findItems + 100
	for singles, lists := range map[int64]bool{0: true, findItems: true, math.MaxInt64: false} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			db := replkvtest.Open(t)
			shared, err := db.Grant(ctx, time.Hour)
			succeeds(t, err)
			w := kv.NewBulkWriter(ctx, db)
			for i := range keys {
				succeeds(t, w.Set(fmt.Sprint("k", i), nil, kv.TTL(time.Hour)))
			}
			succeeds(t, errors.Join(w.Set("a", nil, kv.WithLease(shared)), w.Set("z", nil, kv.WithLease(shared)), w.Flush()))
			finder := &remoteLeases{db: replkvtest.Client(t, db), singles: singles}
			defer finder.Close()
			n := 0
			for item, err := range WithLeases(ctx, db.Scan(ctx, kv.All()), finder) {
				if err != nil || item.Info.ID != item.Lease || item.Info.TTL != time.Hour || item.Info.Kind != leasetable.KindOf(item.Lease != shared) {
					t.Fatalf("item = %+v, %v; want the ID and kind of its lease, and a TTL of 1h", item, err)
				}
				if n == 0 {
					succeeds(t, db.Revoke(ctx, shared))
				}
				n++
			}
			if n != keys+2 || finder.listed != lists {
				t.Errorf("%d lookups allowed: %d keys, listed %v", singles, n, finder.listed)
			}
			finder.db.Close()
			for _, err = range WithLeases(ctx, db.Scan(ctx, kv.All()), &remoteLeases{db: finder.db, singles: singles}) {
			}
			if !errors.Is(err, kv.ErrClosed) {
				t.Errorf("with a closed client: %v", err)
			}
		})
	}
}

// New leases have higher IDs, so a slow reader of the list always has more of them ahead.
func TestLeaseListEndsBesideWrites(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		var last kv.LeaseID
		addPage := func() {
			ids := make([]kv.LeaseID, lease.MaxIDs)
			for i := range ids {
				last++
				ids[i] = last
			}
			_, err := concurrently(ids, func(id kv.LeaseID) error {
				_, err := db.Grant(ctx, time.Hour, kv.WithLeaseID(id), kvimpl.Recreate{Remaining: time.Hour})
				return err
			})
			succeeds(t, err)
		}
		addPage()
		_, err := db.Grant(ctx, time.Hour, kv.WithLeaseID(math.MaxInt64))
		succeeds(t, err)
		state, err := bridge.Of(db).Freeze(ctx)
		succeeds(t, err)
		defer state.Close()
		var seen kv.LeaseID
		for l, err := range state.EachLease(ctx) {
			if err != nil || (l.ID != seen+1 && l.ID != math.MaxInt64) {
				t.Fatalf("after lease %d: %+v, %v", seen, l, err)
			}
			seen = l.ID
			if seen == 6*lease.MaxIDs {
				t.Fatal("the list follows the new leases")
			}
			if seen == last {
				addPage()
			}
		}
		if seen != math.MaxInt64 {
			t.Errorf("the list ends at lease %d", seen)
		}
	})
}
