package replkvtest

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

func TestLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		for from := range 3 {
			c.Delay(from, (from+1)%3, 10*time.Millisecond)
		}
		for _, leader := range []int{0, 0, 2, 1} {
			c.Lead(leader)
			for i := range 3 {
				if got, want := c.DB(i).Status().LeaderID, c.DB(leader).Status().ID; got != want {
					t.Errorf("member %d follows %q, want %q", i, got, want)
				}
			}
		}
		c.Crash(1)
		if c.Lead(0); c.Leader() != 0 {
			t.Errorf("after a crash of the leader, member %d leads", c.Leader())
		}
		if err := c.in.Lead(1); err == nil || !strings.Contains(err.Error(), "not up") {
			t.Errorf("for a member that is down: %v", err)
		}
	})
}

// TestQuiesce leaves each kind of work behind. It also runs in real time, where a pause does not let the work finish.
func TestQuiesce(t *testing.T) {
	sweep.Heavy(t)
	test := func(t *testing.T) {
		bucket := new(membucket.Bucket)
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 64<<10, 1
			cfg.Archive.Bucket, cfg.Archive.MaxLoss = bucket, time.Second
		}))
		var rev replkv.Revision
		for i := range 200 {
			var err error
			if rev, err = c.DB(0).Set(t.Context(), fmt.Sprint(i), make([]byte, 1000)); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.DB(0).Compact(t.Context(), rev); err != nil {
			t.Fatal(err)
		}
		c.Crash(2)
		joined := c.Join()
		c.Quiesce()
		for _, i := range []int{0, 1, joined} {
			s := c.DB(i).Status()
			if s.Revision != rev || s.SweptRevision != rev || !s.MayVote || s.Members[joined].Nonvoter {
				t.Errorf("member %d, after revision %d: %+v", i, rev, s)
			}
		}
		if spans, err := replkv.ListArchive(t.Context(), bucket); err != nil || len(spans) != 1 || spans[0].Spans[len(spans[0].Spans)-1].To.Revision != rev {
			t.Errorf("the archive has %+v, %v; want revision %d", spans, err, rev)
		}
	}
	t.Run("virtual time", func(t *testing.T) { synctest.Test(t, test) })
	t.Run("real time", test)
}

func TestQuiesceSaysWhatIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := new(membucket.Bucket)
		bucket.SetFaults(func(verb, _ string) membucket.Fault {
			if verb == "list" { // a new store must see that the archive is unused
				return membucket.None
			}
			return membucket.Fail
		})
		c := NewCluster(t, 1, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive.Bucket = bucket }))
		if err := c.in.Quiesce(); err == nil || !strings.Contains(err.Error(), "the archive") {
			t.Errorf("with a bucket that fails: %v", err)
		}
	})
}

// TestCrashIsNoShutdown checks that a member does not get to close its files when its network goes away.
func TestCrashIsNoShutdown(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1)
		c.in.CrashTo(0, func(fs *disk.Mem) *disk.Mem {
			synctest.Wait()
			if err := c.DB(0).Err(); err != nil {
				t.Errorf("the member has stopped before its power failed: %v", err)
			}
			return disk.CrashHard(fs)
		})
	})
}

func TestLeadWaitsForPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		joiner := c.Join()
		if c.Lead(joiner); c.Leader() != joiner {
			t.Errorf("member %d leads, want %d", c.Leader(), joiner)
		}
	})
}

// fatal keeps the message of Fatalf, and ends the goroutine.
type fatal struct {
	testing.TB
	message chan string
}

func (f fatal) Fatalf(format string, args ...any) {
	f.message <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestUnknownMemberFailsTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fatal{t, make(chan string)}
		c := NewCluster(f, 1)
		for _, call := range []func(int){c.Lead, c.Crash, c.Stop, c.Restart, func(i int) { c.Move(i, "x:1") }, func(i int) { c.Remove(0, i) },
			func(i int) { c.Partition([]int{0}, []int{i}) }, func(i int) { c.Cut(0, i) }, func(i int) { c.Delay(i, 0, 0) }} {
			go call(1)
			if got := <-f.message; !strings.Contains(got, "there is no member 1") {
				t.Errorf("the test fails with %q", got)
			}
		}
	})
}
