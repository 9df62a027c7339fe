package replkvgocron_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/jonboulle/clockwork"

	replkvgocron "github.com/replkv/replkv/contrib/gocron"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

const period, interval = 20 * time.Second, 10 * time.Second

// skews are how far the replicas' clocks are behind.
var skews = []time.Duration{0, 4 * time.Second, interval - 100*time.Millisecond}

type lateClock struct {
	clockwork.Clock
	by time.Duration
}

func (c lateClock) Now() time.Time                  { return time.Now().Add(-c.by) }
func (c lateClock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }
func (c lateClock) Until(t time.Time) time.Duration { return t.Sub(c.Now()) }

type run struct {
	replica int
	tick    time.Time
}

// killFirst runs a job on three replicas with skewed clocks. Halfway, it kills the one that has run
// it so far, which also leads the store.
func killFirst(t *testing.T, option func(c *replkvtest.Cluster, replica int) gocron.SchedulerOption) (runs []run) {
	c := replkvtest.NewCluster(t, 3)
	c.Lead(0)
	time.Sleep(time.Until(time.Now().Truncate(period).Add(period + interval)))
	var mu sync.Mutex
	var schedulers []gocron.Scheduler
	for i, skew := range skews {
		clock := lateClock{clockwork.NewRealClock(), skew}
		s, err := gocron.NewScheduler(gocron.WithClock(clock), option(c, i))
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.NewJob(gocron.CronJob("*/20 * * * * *", true), gocron.NewTask(func() {
			mu.Lock()
			defer mu.Unlock()
			runs = append(runs, run{i, clock.Now().Truncate(period)})
		}), gocron.WithName("reports/daily"))
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		schedulers = append(schedulers, s)
	}
	time.Sleep(2*period + interval + time.Second) // just after a tick on the first replica
	c.Crash(0)
	time.Sleep(3*period + interval)
	for _, s := range schedulers {
		if err := s.Shutdown(); err != nil {
			t.Error(err)
		}
	}
	c.Restart(0)
	return runs
}

func TestLockerRunsEachTickOnce(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		runs := killFirst(t, func(c *replkvtest.Cluster, i int) gocron.SchedulerOption {
			return gocron.WithDistributedLocker(replkvgocron.NewLocker(c.DB(i), interval))
		})
		for i, r := range runs {
			if r.tick.Sub(runs[0].tick) != time.Duration(i)*period || (r.replica == 0) != (i < 3) || len(runs) != 6 {
				t.Fatalf("want six ticks in a row, the first three on replica 0: %v", runs)
			}
		}
	})
}

func TestElectorHasOneLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var electors []*replkvgocron.Elector
		runs := killFirst(t, func(c *replkvtest.Cluster, i int) gocron.SchedulerOption {
			electors = append(electors, replkvgocron.NewElector(c.DB(i)))
			return gocron.WithDistributedElector(electors[i])
		})
		terms := slices.CompactFunc(slices.Clone(runs), func(a, b run) bool { return a.replica == b.replica })
		if len(terms) != 2 || len(runs) < 5 {
			t.Fatalf("want one leader before the kill, and one after it: %v", runs)
		}
		leader, other := electors[terms[1].replica], electors[3-terms[1].replica]
		if err := errors.Join(leader.Close(t.Context()), other.IsLeader(t.Context())); err != nil || leader.IsLeader(t.Context()) == nil {
			t.Errorf("after Close, the other replica must lead at once: %v", err)
		}
		other.Close(t.Context())
	})
}

func TestLocker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := replkvtest.NewCluster(t, 3), t.Context()
		c.Lead(0)
		first, second := replkvgocron.NewLocker(c.DB(0), interval), replkvgocron.NewLocker(c.DB(1), interval)
		try := func(l *replkvgocron.Locker, job string, want error) gocron.Lock {
			t.Helper()
			lock, err := l.Lock(ctx, job)
			if !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
			return lock
		}
		long := try(first, "job", nil)
		try(second, "job/other", nil).Unlock(ctx)
		time.Sleep(time.Minute)
		try(second, "job", replkvgocron.ErrRunning)
		long.Unlock(ctx)
		try(second, "job", nil).Unlock(ctx)
		time.Sleep(interval + 100*time.Millisecond)
		try(first, "job", nil).Unlock(ctx)

		time.Sleep(interval - time.Second)
		c.Partition([]int{1}, []int{0, 2}) // the call of a late replica gets through only after the interval
		time.AfterFunc(2*time.Second, c.Heal)
		try(second, "job", replkvgocron.ErrTooSoon)
	})
}
