package queue_test

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// After a pause or an Abort, a worker reads which jobs it has. A follower may acknowledge the end of a job
// before it has applied that write.
func TestFinishedJobsDoNotRunAgainOnAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := replkvtest.NewCluster(t, 3)
		c.Lead(0)
		for i := range 3 {
			c.Delay(i, (i+1)%3, time.Millisecond)
			c.Delay((i+1)%3, i, time.Millisecond)
		}
		q := jobs{
			Store:  c.DB(0),
			Prefix: "q/",
		}
		stuck := make([]string, 20)
		for i := range stuck {
			stuck[i] = enqueue(t, q, "stuck")
		}
		runs := make([]atomic.Int32, 1000)
		_, err := q.Store.Update(ctx, func(tx *kv.Tx) error {
			for i := range runs {
				if _, err := q.EnqueueIn(tx, strconv.Itoa(i)); err != nil {
					return err
				}
			}
			return nil
		})
		must(t, err)

		onFollower := q
		onFollower.Store = c.Client(1)
		stop := work(t, onFollower, 64, func(ctx context.Context, j *job) error {
			i, err := strconv.Atoi(j.Value)
			if err != nil {
				<-ctx.Done()
				return ctx.Err()
			}
			runs[i].Add(1)
			time.Sleep(time.Duration(i*7919%60_000) * time.Microsecond)
			return nil
		})
		time.Sleep(50 * time.Millisecond)
		for _, id := range stuck {
			must(t, q.Abort(ctx, id))
			time.Sleep(20 * time.Millisecond)
			must(t, errors.Join(q.Pause(ctx), q.Resume(ctx)))
			time.Sleep(20 * time.Millisecond)
		}
		wantCounts(t, q, queue.Counts{})
		stop()
		for i := range runs {
			if n := runs[i].Load(); n != 1 {
				t.Errorf("job %d has run %d times", i, n)
			}
		}
	})
}
