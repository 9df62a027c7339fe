//go:build full

package recipes

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

const history = 2 * time.Minute

func setKey(t *testing.T, db replkv.KV, key string) replkv.Revision {
	t.Helper()
	rev, err := db.Set(t.Context(), key, nil)
	if err != nil {
		t.Fatalf("Set of %s: %v", key, err)
	}
	return rev
}

// outliveHistory writes an unrelated key until the current revision has been compacted.
func outliveHistory(t *testing.T, db replkv.KV) {
	t.Helper()
	first := setKey(t, db, "other")
	for range 12 {
		setKey(t, db, "other")
		time.Sleep(history / 8)
	}
	if _, err := db.Get(t.Context(), "other", replkv.AtRevision(first)); !errors.Is(err, replkv.ErrCompacted) {
		t.Fatalf("Get at the old revision %d returned %v, want ErrCompacted", first, err)
	}
}

func TestRegisterSurvivesPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		expect := func(when string, want error) {
			t.Helper()
			if _, err := c.DB(1).Get(t.Context(), "workers/a"); !errors.Is(err, want) {
				t.Fatalf("%s, Get of the worker's key returned %v, want %v", when, err, want)
			}
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		ended := make(chan error, 1)
		go func() { ended <- Register(ctx, c.DB(0), "a", "10.0.0.7:80") }()
		time.Sleep(time.Minute)
		expect("after four TTLs", nil)
		for range 2 {
			c.Partition([]int{0}, []int{1, 2})
			time.Sleep(time.Minute)
			expect("during a partition", replkv.ErrNotFound)
			c.Heal()
			time.Sleep(time.Minute)
			expect("after a partition", nil)
		}
		stop()
		<-ended
		expect("after Register has returned", replkv.ErrNotFound)
	})
}

// The last job has left the history before the outage, so only the progress reports give a
// revision from which the watch can resume.
func TestWatchJobsResumesAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.HistoryAge = history
		}))
		remote := c.Client()
		seen, err := remote.Revision(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var keys []string
		handle := func(e replkv.Event) { keys = append(keys, e.Item.Key) }
		ended := make(chan error, 1)
		watch := func(limit time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			var err error
			seen, err = WatchJobs(ctx, remote, seen, handle)
			ended <- err
		}

		go watch(time.Hour)
		setKey(t, c.DB(0), "jobs/1")
		outliveHistory(t, c.DB(0))
		c.Crash(1)
		c.Crash(2)
		if err := <-ended; !errors.Is(err, replkv.ErrNoLeader) {
			t.Fatalf("without a quorum, the watch ended with %v, want ErrNoLeader", err)
		}
		c.Restart(1)
		c.Restart(2)
		c.WaitReady()
		setKey(t, c.DB(0), "jobs/2")
		watch(time.Minute)
		if err := <-ended; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the resumed watch ended with %v, want its deadline", err)
		}
		if want := []string{"jobs/1", "jobs/2"}; !slices.Equal(keys, want) {
			t.Errorf("the watches delivered %q, want %q", keys, want)
		}
	})
}
