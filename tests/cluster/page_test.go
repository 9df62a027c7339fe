package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/statuspage"
)

// These tests read the status pages of a cluster during incidents, with the default timeouts.

// pageCluster is a cluster whose members have status pages, and write to one log.
type pageCluster struct {
	*Cluster
	log    process.Log
	events map[int]*statuspage.Recorder
	pages  map[int]http.Handler
}

// withPages runs a test on three members that are down.
func withPages(t *testing.T, test func(t *testing.T, c *pageCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &pageCluster{
			events: map[int]*statuspage.Recorder{},
			pages:  map[int]http.Handler{},
		}
		c.Cluster = assemble(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
			c.events[i] = new(statuspage.Recorder)
			cfg.Events = c.events[i].Listen(cfg.Events)
			cfg.Logger = slog.New(slog.NewTextHandler(&c.log, nil))
		}))
		c.electionTimeout = time.Second
		test(t, c)
	})
}

// start opens members with their pages.
func (c *pageCluster) start(members ...int) {
	for _, i := range members {
		c.Restart(i)
		c.pages[i] = statuspage.New(c.DB(i), statuspage.Options{
			Events: c.events[i],
			Keys:   true,
		})
	}
}

func (c *pageCluster) page(i int, target string) string {
	c.t.Helper()
	w := httptest.NewRecorder()
	c.pages[i].ServeHTTP(w, httptest.NewRequest("GET", target, nil))
	if w.Code != http.StatusOK {
		c.t.Errorf("%s of member %d has status %d: %s", target, i, w.Code, w.Body)
	}
	return w.Body.String()
}

func (c *pageCluster) awaitText(i int, text string) {
	c.t.Helper()
	c.watch(fmt.Sprintf("%q on the page of member %d", text, i), func() bool { return strings.Contains(c.page(i, "/"), text) })
}

func (c *pageCluster) refuseText(i int, texts ...string) {
	c.t.Helper()
	page := c.page(i, "/")
	for _, text := range texts {
		if strings.Contains(page, text) {
			c.t.Fatalf("the page of member %d has %q:\n%s", i, text, page)
		}
	}
}

const (
	greenBanner = `<div class="ok">`
	redEvent    = `<li class="bad">`
)

// startHealthy starts all three members, and makes member 0 the leader.
func (c *pageCluster) startHealthy() {
	c.start(0, 1, 2)
	c.WaitReady()
	c.Lead(0)
	for i := range 3 {
		c.awaitText(i, greenBanner)
	}
}

// outliveTheOthers leaves member 0 running alone, with a flag that the others have changed since.
func (c *pageCluster) outliveTheOthers() {
	c.t.Helper()
	set := func(i int, value string) {
		if _, err := c.DB(i).Set(c.t.Context(), "flag", []byte(value)); err != nil {
			c.t.Fatal(err)
		}
	}
	c.startHealthy()
	set(0, "old")
	c.Stop(0)
	set(1, "new")
	c.Crash(1)
	c.Crash(2)
	c.start(0)
}

func TestEachTabSaysThatTheMemberMayBeBehind(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		const note = "may be behind"
		tabs := []string{"/", "/keys", "/key?key=flag", "/layers", "/jobs?queue=mails/"}
		c.outliveTheOthers()
		for _, after := range []time.Duration{0, 10 * time.Second} {
			time.Sleep(after)
			began := time.Now()
			for _, tab := range tabs {
				if page := c.page(0, tab); !strings.Contains(page, "has no quorum") || !strings.Contains(page, note) {
					t.Errorf("%v after the start, %s has no note:\n%s", after, tab, page)
				}
			}
			if took := time.Since(began); took > 0 {
				t.Errorf("without a quorum, the tabs took %v", took)
			}
		}
		c.start(1)
		c.watch("a page without the note", func() bool {
			page := c.page(0, "/key?key=flag")
			if !strings.Contains(page, note) && !strings.Contains(page, "version 2") {
				t.Fatalf("the old value is shown as the newest:\n%s", page)
			}
			return !strings.Contains(page, note)
		})
	})
}

// A member believes in its leader for a while after it has been cut off.
func TestMemberThatWasJustCutOffMayBeBehind(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		c.startHealthy()
		c.Partition([]int{0, 1})
		c.writes(0, "unseen")
		if page := c.page(2, "/keys"); !strings.Contains(page, "may be behind") {
			t.Errorf("the list has no note:\n%s", page)
		}
	})
}

func TestMemberStaysDownThroughAnElection(t *testing.T) {
	for name, silent := range map[string]bool{"it refuses connections": false, "it is silent": true} {
		t.Run(name, func(t *testing.T) {
			withPages(t, func(t *testing.T, c *pageCluster) {
				c.outliveTheOthers()
				if silent {
					c.Partition([]int{0, 1})
					c.start(2)
				}
				time.Sleep(10 * time.Second)
				c.start(1)
				for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
					for i := range 2 {
						c.refuseText(i, greenBanner, "member m2 came back", "member m2 went down")
					}
				}
				c.awaitText(0, "2 of 3 voters answer")
				c.Heal()
				if !silent {
					c.start(2)
				}
				for i := range 2 {
					c.awaitText(i, "member m2 answers")
					c.awaitText(i, greenBanner)
				}
			})
		})
	}
}

func TestFollowerReportsALossAndAReturn(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		c.startHealthy()
		c.awaitText(1, "As far as this member knows, all 3 voters answer")
		time.Sleep(5 * time.Second)
		c.Stop(2)
		c.awaitText(1, "member m2 was shut down")
		c.start(2)
		c.awaitText(1, "member m2 came back")
		c.refuseText(1, redEvent)
		c.Crash(2)
		c.awaitText(0, "member m2 went down")
		c.awaitText(1, "member m2 went down")
		c.awaitText(1, redEvent)
		returns := func(i int) int { return strings.Count(c.page(i, "/"), "member m2 came back") }
		c.Lead(1)
		time.Sleep(10 * time.Second)
		if returns(0) != 1 || returns(1) != 1 {
			t.Fatalf("after a transfer, the pages have %d and %d returns, want 1", returns(0), returns(1))
		}
		c.start(2)
		c.watch("the second return", func() bool { return returns(0) == 2 && returns(1) == 2 })
	})
}

func TestCrashRightAfterARestartIsAnAlarm(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		c.startHealthy()
		c.Stop(2)
		c.start(2)
		c.Lead(2) // the next leader takes it for down sooner than it would a follower
		c.Crash(2)
		c.awaitText(0, "member m2 went down")
	})
}

func TestDeadLeaderHasNoLag(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		c.startHealthy()
		for i := range 50 {
			c.writes(0, fmt.Sprint(i))
		}
		c.Crash(0)
		time.Sleep(20 * time.Second)
		var points [][]*float64
		if err := json.Unmarshal([]byte(c.page(c.Leader(), "/points")), &points); err != nil {
			t.Fatal(err)
		}
		const slowest = 7
		switch lag := points[len(points)-1][slowest]; {
		case lag == nil:
			t.Error("the leader's chart has no lag")
		case *lag != 0:
			t.Errorf("the chart of an idle cluster shows a lag of %v", *lag)
		}
	})
}

func TestRestartIsNoElection(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		c.startHealthy()
		time.Sleep(2 * time.Minute)
		c.Stop(1)
		c.start(1)
		c.awaitText(1, greenBanner)
		c.refuseText(1, "<small>for ", "became the leader", "elected", redEvent)
		c.awaitText(1, "member m0 is the leader")
		c.awaitText(0, "leader <small>for 2 min</small>")
	})
}

// keepExpiring writes keys with a TTL through the newest process of member 2, until the test ends.
func (c *pageCluster) keepExpiring() {
	var writer sync.WaitGroup
	ctx, cancel := context.WithCancel(c.t.Context())
	writer.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			c.DB(2).Set(ctx, fmt.Sprint("session/", n), nil, replkv.TTL(time.Second)) // fails while the member restarts
			time.Sleep(10 * time.Millisecond)
		}
	})
	c.t.Cleanup(func() {
		cancel()
		writer.Wait()
	})
}

func (c *pageCluster) refuseAlarms() {
	c.t.Helper()
	time.Sleep(8 * time.Second)
	for _, i := range c.in.Up() {
		c.refuseText(i, redEvent)
	}
	for line := range strings.Lines(c.log.String()) {
		if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
			c.t.Fatalf("the log has %s", line)
		}
	}
}

// refuseAlarmsFor looks far more often than the page does, so that it misses no state that could
// become a red event.
func (c *pageCluster) refuseAlarmsFor(d time.Duration) {
	c.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		for _, i := range c.in.Up() {
			s := c.DB(i).Status()
			if s.Health.Cause == replkv.CauseNoLeader {
				c.t.Fatalf("member %d is %v", i, s.Health)
			}
			for _, m := range s.Members {
				if s.LeaderID != "" && m.Down && !m.Stopping {
					c.t.Fatalf("member %d takes %s for crashed: %v", i, m.ID, m.LastError)
				}
			}
		}
	}
	c.refuseAlarms()
}

func TestStartAndRolloutRaiseNoAlarm(t *testing.T) {
	for name, manual := range map[string]bool{"with Voters": false, "with fixed members": true} {
		t.Run(name, func(t *testing.T) {
			withPages(t, func(t *testing.T, c *pageCluster) {
				c.manual = manual
				c.separate(3, 40*time.Millisecond) // so that a transfer takes time
				for i := range 3 {
					time.Sleep(3 * time.Second)
					c.start(i)
				}
				c.refuseAlarmsFor(5 * time.Second)
				c.keepExpiring()
				for i := range 3 {
					c.Lead(i)
					time.Sleep(2 * time.Second)
					c.Stop(i)
					time.Sleep(time.Duration(i) * 5 * time.Second)
					c.start(i)
					c.refuseAlarmsFor(3 * time.Second)
				}
			})
		})
	}
}

// Followers do not call each other, so the latest request from one to another can be old.
func TestOldErrorDoesNotCountAfterATransfer(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		c.manual = true
		c.startHealthy()
		c.Crash(2)
		c.Lead(1) // it fails to reach member 2
		time.Sleep(2 * time.Second)
		c.Lead(0)
		c.start(2)
		c.awaitText(0, greenBanner)
		c.Delay(1, 2, 200*time.Millisecond)
		time.Sleep(10 * time.Second)
		var transfer sync.WaitGroup
		defer transfer.Wait()
		transfer.Go(func() { c.Lead(1) })
		c.watch("the new leader to be healthy", func() bool {
			s := c.DB(1).Status()
			if s.Role == "leader" && slices.ContainsFunc(s.Members, func(m replkv.MemberStatus) bool { return m.Down }) {
				t.Fatalf("the new leader is %v", s.Health)
			}
			return s.Role == "leader" && s.Health.State == replkv.Healthy
		})
	})
}

func TestRolloutOfReplicasRaisesNoAlarm(t *testing.T) {
	withPages(t, func(t *testing.T, c *pageCluster) {
		c.in.Registry = new(cluster.Registry)
		for i := range 3 {
			c.in.Registry.List(c.in.At(i).Addr, true)
		}
		c.start(0, 1, 2)
		c.WaitReady()
		c.refuseAlarms()
		for old := range 3 {
			i := c.in.Add()
			c.in.Registry.List(c.in.At(i).Addr, true)
			c.start(i)
			c.WaitReady()
			c.retire(old)
			c.refuseAlarms()
		}
	})
}
