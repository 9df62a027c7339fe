package cluster_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func archivedRevision(t *testing.T, b archive.Bucket) replkv.Revision {
	t.Helper()
	got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b})
	if err != nil {
		t.Fatal(err)
	}
	return got.Revision
}

func TestShutdownOfAll(t *testing.T) {
	sweep.Heavy(t)
	for name, test := range map[string]struct {
		outage, leaderAfter time.Duration
		failures            int
	}{
		"at once, in a short outage":         {outage: 4 * time.Second},
		"the leader last, in a short outage": {outage: 8 * time.Second, leaderAfter: 5 * time.Second},
		"at once, in a long outage":          {outage: time.Hour, failures: 1},
		"the leader last, in a long outage":  {outage: time.Hour, leaderAfter: 5 * time.Second, failures: 1},
	} {
		t.Run(name, func(t *testing.T) {
			diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
				b.SetFaults(always("", membucket.Fail))
				defer time.AfterFunc(test.outage, func() { b.SetFaults(nil) }).Stop()
				rev, leader := c.writeRound(1, 10), c.Leader()
				var wg sync.WaitGroup
				errs := make([]error, 3)
				for i := range errs {
					wg.Go(func() {
						if i == leader {
							time.Sleep(test.leaderAfter)
						}
						ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
						defer cancel()
						errs[i] = errors.Join(c.DB(i).Shutdown(ctx), ctx.Err())
					})
				}
				wg.Wait()
				for i := range errs {
					c.in.At(i).Down = true
				}
				b.SetFaults(nil)
				err := errors.Join(errs...)
				if test.failures > 0 && (errs[leader] == nil || !strings.Contains(errs[leader].Error(), membucket.ErrFault.Error())) || errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Shutdown errors = %v, want no timeout and, in a long outage, the bucket's error from leader %d",
						errs, leader)
				}
				if test.failures == 0 && (archivedRevision(t, b) != rev || err != nil && strings.Contains(err.Error(), "archive")) {
					t.Errorf("the archive has revision %d of %d: %v", archivedRevision(t, b), rev, err)
				}
			})
		})
	}
}

// TestSurvivorUploads leaves one follower, whose writes the leader could not upload.
func TestSurvivorUploads(t *testing.T) {
	diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		c.Lead(0)
		b.SetFaults(always("", membucket.Fail))
		rev := c.writeRound(1, 10)
		c.WaitReady()
		c.Crash(0)
		c.Crash(1)
		b.SetFaults(nil)
		time.Sleep(5 * time.Second)
		if got := archivedRevision(t, b); got != rev {
			t.Errorf("the archive has revision %d of %d", got, rev)
		}
		puts := b.Puts()
		if time.Sleep(30 * time.Second); b.Puts() != puts+3 {
			t.Errorf("it has left %d signs of life in 30 s", b.Puts()-puts)
		}
	})
}

// TestShutdownGoesByLastListing stops a single member whose bucket has just begun to hang.
func TestShutdownGoesByLastListing(t *testing.T) {
	for _, test := range []struct{ closed, writes bool }{{false, false}, {true, false}, {true, true}} {
		synctest.Test(t, func(t *testing.T) {
			b := &membucket.Bucket{}
			c := NewCluster(t, 1, slow, archivedTo(b))
			time.Sleep(20 * time.Second)
			if b.SetFaults(always("", membucket.Hang)); test.writes {
				c.writeRound(1, 10)
			}
			db, began := c.DB(0), time.Now()
			if c.in.At(0).Down = true; test.closed {
				db.Close()
			}
			if err := db.Shutdown(t.Context()); (err != nil) != test.writes || time.Since(began) > 5*time.Second {
				t.Errorf("%+v: Shutdown returned %v after %v, want failure = %v within 5s",
					test, err, time.Since(began), test.writes)
			}
		})
	}
}
