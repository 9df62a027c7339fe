//go:build full

package upgrade

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// TestGroupsBesideOldWorkers checks that workers of v0.10.0 neither reorder nor lose the jobs of
// groups. They pass no turn on. The new worker begins again and again, so that its repair does not
// take a minute each time.
func TestGroupsBesideOldWorkers(t *testing.T) {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to run this test")
	}
	t.Parallel()
	const groups, jobsOfGroup = 8, 25
	db := replkvtest.Open(t)
	r := &reminders{
		t:  t,
		db: db,
		q: queue.Queue[string]{
			Store:  db,
			Prefix: "q/",
			Drain:  timeout,
		},
	}
	value := func(group, n int) string {
		if n%5 == 2 {
			return fmt.Sprint(group, "/", n, "!") // fails once
		}
		return fmt.Sprint(group, "/", n)
	}
	for n := range jobsOfGroup {
		for group := range groups {
			_, err := r.q.Enqueue(t.Context(), value(group, n), queue.Group(fmt.Sprint(group)))
			must(t, err)
		}
	}
	left := func(want queue.Counts) bool {
		n, err := r.q.Counts(t.Context())
		return err == nil && n == want
	}
	startProgram(t, db, "jobs", release010)("work")
	must(t, cluster.Poll(timeout, func() bool { return left(queue.Counts{Delayed: groups * (jobsOfGroup - 1)}) }))
	must(t, cluster.Poll(10*timeout, func() bool {
		shift, stop := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer stop()
		r.q.Work(shift, 2, r.tally)
		turns, err := db.Count(t.Context(), kv.Prefix("q/turns/"))
		return err == nil && turns == 0
	}))

	finished := map[string]int{}
	for group := range groups {
		var before kv.Item
		for n := range jobsOfGroup {
			began, result := r.item("attempts/"+value(group, n)), r.item("results/"+value(group, n))
			if result.Version != 1 || began.CreateRevision < before.ModRevision {
				t.Errorf("%s began at revision %d and finished %d times; want once, after %d", value(group, n), began.CreateRevision, result.Version, before.ModRevision)
			}
			finished[string(result.Value)]++
			before = result
		}
	}
	t.Logf("the releases have finished %v", finished)
	if finished["old"] == 0 || finished["new"] == 0 || !left(queue.Counts{}) {
		t.Error("want an empty queue, and jobs that each release has finished")
	}
}
