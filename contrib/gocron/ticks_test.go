package replkvgocron_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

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

// The README names what RunNow does near a tick, and the way around it. Ticks are at 20 s and 40 s.
func TestRunByHand(t *testing.T) {
	for name, c := range map[string]struct {
		at     int
		ownJob bool
		want   []int
	}{
		"RunNow after a tick":     {21, false, []int{20, 40}},
		"RunNow before a tick":    {39, false, []int{20, 39}},
		"a new job after a tick":  {21, true, []int{20, 21, 40}},
		"a new job before a tick": {39, true, []int{20, 39, 40}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				check := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				s, err := gocron.NewScheduler(gocron.WithDistributedLocker(replkvgocron.NewLocker(replkvtest.Open(t), interval)))
				check(err)
				minute, runs := time.Now().Truncate(time.Minute).Add(time.Minute), make(chan int, 10)
				time.Sleep(time.Until(minute) + time.Second)
				task := gocron.NewTask(func() { runs <- time.Now().Second() })
				job, err := s.NewJob(gocron.CronJob("*/20 * * * * *", true), task, gocron.WithName("report"))
				check(err)
				s.Start()
				time.Sleep(time.Until(minute.Add(time.Duration(c.at) * time.Second)))
				if c.ownJob {
					_, err = s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task, gocron.WithName("report by hand"))
				} else {
					err = job.RunNow()
				}
				check(err)
				time.Sleep(time.Until(minute.Add(50 * time.Second)))
				check(s.Shutdown())
				var got []int
				for len(runs) > 0 {
					got = append(got, <-runs)
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("runs at %v, want %v", got, c.want)
				}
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
