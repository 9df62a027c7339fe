package sim

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/cluster"
)

// TestFirstEntryAfterSnapshot covers a follower whose log begins after a snapshot that it has just
// installed. If the leader sends entries while the follower is still writing earlier ones, the
// leader may refer to the snapshot's last entry again, even though the follower has more entries by
// then. The follower must still recognize that entry.
func TestFirstEntryAfterSnapshot(t *testing.T) {
	cfg := Config{Seed: 3}
	p, err := newPlan(cfg)
	if err != nil {
		t.Fatal(err)
	}
	p.members, p.snapshot, p.trailing, p.sync, p.delay = 3, 8<<10, 1<<10, 60*time.Millisecond, 4*time.Millisecond
	r := newRun(cfg, p)
	synctest.Test(t, func(t *testing.T) {
		r.log = &timeline{began: time.Now()}
		defer func() {
			if err := r.close(); err != nil {
				t.Error(err)
			}
		}()
		if err := r.open(); err != nil {
			t.Fatal(err)
		}
		lead, _ := r.c.LeaderNow()
		away := (lead + 1) % 3
		set := func(i int) {
			t.Helper()
			if _, err := r.c.DB(lead).Set(context.Background(), fmt.Sprint("k", i), make([]byte, 100)); err != nil {
				t.Fatal(err)
			}
		}
		r.c.Partition([]int{lead, (lead + 2) % 3})
		for i := range 400 {
			set(i)
		}
		r.c.Net.Heal()
		for end := time.Now().Add(cluster.Timeout); r.cover.of(countSent) == 0; pause(context.Background(), time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("no snapshot was sent")
			}
		}
		// The answer to the first entry is lost, so the leader sends it again.
		r.c.Cut(away, lead)
		set(0)
		pause(context.Background(), 200*time.Millisecond)
		r.c.Net.Drop(r.c.At(away).Host(), r.c.At(lead).Host())
		r.c.Net.Heal()
		for i := range 5 {
			pause(context.Background(), 500*time.Millisecond) // gives the follower time to learn what has been committed
			set(i)
		}
		pause(context.Background(), time.Second)
		if has, want := r.c.DB(away).Status().AppliedIndex, r.c.DB(lead).Status().AppliedIndex; has != want {
			t.Errorf("the follower has applied %d of %d entries", has, want)
		}
	})
	if n := r.cover.by[countSent]; n != 1 {
		t.Errorf("%d snapshots were sent, want one", n)
	}
}
