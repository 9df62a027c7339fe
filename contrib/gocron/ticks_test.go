package replkvgocron_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	replkvgocron "github.com/replkv/replkv/contrib/gocron"
	"github.com/replkv/replkv/replkvtest"
)

// gocron calls Lock when a job leaves its queue, not when the tick is due. The clocks are equal here.
func TestQueuedTickRunsOnce(t *testing.T) {
	for name, options := range map[string][]gocron.SchedulerOption{"control": nil, "limited": {gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := replkvtest.NewCluster(t, 1)
				time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(59 * time.Second)))
				var runs atomic.Int64
				for range 2 {
					s, err := gocron.NewScheduler(append(options, gocron.WithDistributedLocker(replkvgocron.NewLocker(c.DB(0), 30*time.Second)))...)
					if err != nil {
						t.Fatal(err)
					}
					defer s.Shutdown()
					s.NewJob(gocron.CronJob("0 * * * * *", true), gocron.NewTask(func() { time.Sleep(40 * time.Second) }), gocron.WithName("backup"))
					s.NewJob(gocron.CronJob("5 * * * * *", true), gocron.NewTask(func() { runs.Add(1) }), gocron.WithName("invoices"))
					s.Start()
				}
				time.Sleep(55 * time.Second)
				if n := runs.Load(); n != 1 {
					t.Errorf("one tick has run %d times", n)
				}
			})
		})
	}
}

// A lease does not count the time that the store is down.
func TestTickAfterDowntime(t *testing.T) {
	for _, down := range []time.Duration{time.Minute, 6 * time.Minute} {
		t.Run(fmt.Sprint(down), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const period = 10 * time.Minute
				c := replkvtest.NewCluster(t, 1)
				tick := func() {
					lock, err := replkvgocron.NewLocker(c.DB(0), period/2).Lock(t.Context(), "job")
					if err != nil {
						t.Fatalf("the store is up, and the last start was a whole period ago: %v", err)
					}
					lock.Unlock(t.Context())
				}
				tick()
				c.Stop(0)
				time.Sleep(down)
				c.Restart(0)
				time.Sleep(period - down)
				tick()
			})
		})
	}
}

// The README says to choose half the time between two ticks. gocron logs no error of Lock.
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
