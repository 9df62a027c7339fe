package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
)

// TestMaxStaleness checks that a follower that is cut off serves reads for as long as its state is
// known to be fresh enough, and no longer.
func TestMaxStaleness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		lead := c.Leader()
		away := (lead + 1) % 3
		if _, err := c.DB(lead).Set(context.Background(), "k", []byte("old")); err != nil {
			t.Fatal(err)
		}
		get := func(d time.Duration) (string, error) {
			ctx, cancel := context.WithTimeout(context.Background(), electionTimeout/2)
			defer cancel()
			item, err := c.DB(away).Get(ctx, "k", replkv.MaxStaleness(d))
			return string(item.Value), err
		}
		if _, err := c.DB(away).Get(context.Background(), "k"); err != nil { // this read asks the leader
			t.Fatal(err)
		}
		asked := time.Now()
		c.Partition([]int{lead, (lead + 2) % 3})
		if _, err := c.DB(lead).Set(context.Background(), "k", []byte("new")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if v, err := get(time.Minute); err != nil || v != "old" {
			t.Errorf("within the bound: %q, %v", v, err)
		}
		if v, err := get(time.Since(asked) - time.Second); err == nil {
			t.Errorf("%q was read, older than the bound", v)
		}
		c.Heal()
		c.WaitReady()
		if v, err := get(time.Nanosecond); err != nil || v != "new" {
			t.Errorf("after the cut: %q, %v", v, err)
		}
	})
}

// TestMaxStalenessCountsFromRequest checks that staleness is measured from when a read index was
// requested, not from when the response arrived. The response does not cover writes that were
// acknowledged while it was in transit.
func TestMaxStalenessCountsFromRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		lead := c.Leader()
		away := (lead + 1) % 3
		if _, err := c.DB(lead).Set(t.Context(), "k", []byte("old")); err != nil {
			t.Fatal(err)
		}
		if _, err := c.DB(away).Get(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		const late = electionTimeout / 4
		c.in.Delay(lead, away, late)
		answered := make(chan error, 1)
		go func() {
			_, err := c.DB(away).Get(t.Context(), "k")
			answered <- err
		}()
		time.Sleep(late / 4) // the leader has responded by now
		if _, err := c.DB(lead).Set(t.Context(), "k", []byte("new")); err != nil {
			t.Fatal(err)
		}
		acknowledged := time.Now()
		if err := <-answered; err != nil {
			t.Fatal(err)
		}
		if item, err := c.DB(away).Get(t.Context(), "k", replkv.Local()); err != nil || string(item.Value) != "old" {
			t.Errorf("%q, %v: the test proves nothing", item.Value, err)
		}
		if item, err := c.DB(away).Get(t.Context(), "k", replkv.MaxStaleness(time.Since(acknowledged))); err != nil || string(item.Value) != "new" {
			t.Errorf("%q, %v, acknowledged %v ago", item.Value, err, time.Since(acknowledged))
		}
	})
}

// TestLocalReadsAfterCrash starts a single member after all members have crashed. Its local reads
// must include everything that the member had applied up to a second before the crash.
func TestLocalReadsAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		for i := range 100 {
			if _, err := c.DB(0).Set(t.Context(), fmt.Sprint(i), nil); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * time.Second)
		for i := range 3 {
			c.Crash(i)
		}
		c.Restart(1)
		if n, err := c.DB(1).Count(t.Context(), replkv.All(), replkv.Local()); err != nil || n != 100 {
			t.Errorf("%d of 100 keys, %v", n, err)
		}
	})
}
