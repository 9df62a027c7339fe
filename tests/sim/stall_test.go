package sim

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestStallEndsWithNemesisBlocked checks that a stall ends on time even if the nemesis is blocked.
// That happens when the nemesis stops another member: it waits for that member's writes, which in
// turn wait for the stalled leader. The stall must not last long enough for the leader to stop.
func TestStallEndsWithNemesisBlocked(t *testing.T) {
	cfg := Config{Seed: 3}
	p, err := newPlan(cfg)
	if err != nil {
		t.Fatal(err)
	}
	r := newRun(cfg, p)
	synctest.Test(t, func(t *testing.T) {
		r.log = &timeline{began: time.Now()}
		if err := r.open(); err != nil {
			t.Fatal(err)
		}
		for _, i := range r.c.Up() { // a leader whose first entries are still in flight would write no more
			if _, err := r.c.DB(i).Set(t.Context(), "key", nil); err != nil {
				t.Fatal(err)
			}
		}
		if what := r.nemesis.stall(); what == "" {
			t.Fatal("there is no leader")
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		for _, i := range r.c.Up() {
			go r.c.DB(i).Set(ctx, "key", nil) // the leader's own write has to wait for its disk
		}
		pause(context.Background(), 20*time.Second) // meanwhile, the nemesis does nothing
		for _, i := range r.c.Up() {
			if err := r.c.DB(i).Err(); err != nil {
				t.Errorf("member %d stopped: %v", i, err)
			}
		}
		if err := r.nemesis.heal(); err != nil {
			t.Error(err)
		}
		if err := r.close(); err != nil {
			t.Error(err)
		}
	})
	if n := r.cover.by[countStalls]; n == 0 {
		t.Error("no disk was reported as stalled")
	}
}
