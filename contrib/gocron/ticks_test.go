package replkvgocron_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	replkvgocron "github.com/replkv/replkv/contrib/gocron"
	"github.com/replkv/replkv/replkvtest"
)

// gocron logs no error of Lock, so an interval above the longest lease must not be one.
func TestRareJobRuns(t *testing.T) {
	for name, days := range map[string]time.Duration{"monthly": 15, "quarterly": 45} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lock, err := replkvgocron.NewLocker(replkvtest.NewCluster(t, 1).DB(0), days*24*time.Hour).Lock(t.Context(), "job")
				if err != nil {
					t.Fatalf("the job never runs: %v", err)
				}
				lock.Unlock(t.Context())
			})
		})
	}
}

// gocron asks once for each job that is due.
func TestLeaderRunsManyJobsOfOneTick(t *testing.T) {
	for _, jobs := range []int{10, 300} {
		t.Run(fmt.Sprint(jobs), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := replkvtest.NewCluster(t, 3)
				c.Lead(0)
				for i := 1; i < 3; i++ {
					c.Delay(0, i, 10*time.Millisecond)
					c.Delay(i, 0, 10*time.Millisecond)
				}
				elector := replkvgocron.NewElector(c.DB(1))
				defer elector.Close(t.Context())
				var lost atomic.Int64
				var wg sync.WaitGroup
				for range jobs {
					wg.Go(func() {
						if elector.IsLeader(t.Context()) != nil {
							lost.Add(1)
						}
					})
				}
				if wg.Wait(); lost.Load() > 0 {
					t.Errorf("the leader of a healthy cluster has skipped %d of %d jobs", lost.Load(), jobs)
				}
			})
		})
	}
}
