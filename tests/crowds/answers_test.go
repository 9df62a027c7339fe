package crowds

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// TestLostAnswersAreRepeatedInFull breaks the connection while answers are on their way. The retries
// go through another member.
func TestLostAnswersAreRepeatedInFull(t *testing.T) {
	const trip, callers, pageBytes = 100 * time.Millisecond, 3, 200_000
	synctest.Test(t, func(t *testing.T) {
		members := replkvtest.NewCluster(t, 3)
		members.Lead(0)
		f := newFront(t, trip)
		f.serve("first", members.DB(0))
		f.serve("second", members.DB(1))
		store := f.client("first", "second")
		must(t, errOf(store.Set(t.Context(), "page", make([]byte, pageBytes))))
		time.AfterFunc(trip*3/4, func() {
			members.Crash(0)
			f.net.Drop(caller, "first")
		})
		crowd(t, callers, func(ctx context.Context) error {
			res, err := store.Txn(ctx, kv.Txn{Then: []kv.Op{kv.AddOp("n", 1), kv.GetOp(kv.Key("page"))}})
			if err == nil && len(res.Results[1].Items[0].Value) != pageBytes {
				return fmt.Errorf("the page has %d bytes", len(res.Results[1].Items[0].Value))
			}
			return err
		})
		if item, err := store.Get(t.Context(), "n"); string(item.Value) != fmt.Sprint(callers) || f.dials.Load() < 2 {
			t.Errorf("the sum is %s, %v, after %d connections", item.Value, err, f.dials.Load())
		}
	})
}
