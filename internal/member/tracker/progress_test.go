package tracker

import (
	"errors"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
)

var errDown = errors.New("down")

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func ago(seconds time.Duration) time.Time { return noon.Add(-seconds * time.Second) }

// TestLagIsATime follows a leader that writes at a steady rate, for ten election timeouts.
func TestLagIsATime(t *testing.T) {
	for _, c := range []struct {
		perSecond int
		lag       time.Duration
		keepsUp   bool
	}{{10_000, 900 * time.Millisecond, true}, {10, 900 * time.Millisecond, true}, {10_000, 3 * time.Second, false}, {10, 3 * time.Second, false}} {
		index := func(d time.Duration) uint64 {
			return uint64((time.Minute + d) * time.Duration(c.perSecond) / time.Second)
		}
		var p progress
		for d := time.Duration(0); d <= 10*time.Second; d += 50 * time.Millisecond {
			p.advance(index(d-c.lag), index(d), noon.Add(d), time.Second)
		}
		end := noon.Add(10 * time.Second)
		if p.KeepsUp(end, time.Second) != c.keepsUp || p.steady.Equal(end) != c.keepsUp || p.KeepsUp(end.Add(3*time.Second), time.Second) {
			t.Errorf("progress at %d entries/s with lag %v = %+v, want KeepsUp and steady = %v, and KeepsUp = false 3s later",
				c.perSecond, c.lag, p, c.keepsUp)
		}
		p.interrupt()
		if p.advance(p.Matched, index(10*time.Second), end, time.Second); p.KeepsUp(end, time.Second) {
			t.Errorf("%+v: it keeps up right after a failure", c)
		}
	}
}

func TestLacks(t *testing.T) {
	since := func(seconds time.Duration) progress { return progress{current: noon, caughtUp: ago(seconds)} }
	for _, c := range []struct {
		peer         Peer
		unregistered bool
		want         string
	}{
		{peer: Peer{Contact: noon, progress: since(2)}},
		{peer: Peer{Contact: ago(1), Err: errDown, progress: since(2)}}, // one request may fail
		{peer: Peer{Contact: ago(2), Err: errDown, progress: since(2)}, want: "it is unreachable: down"},
		{peer: Peer{Err: errDown}, want: "it is unreachable: down"},
		{peer: Peer{Contact: noon, progress: since(2), Stopping: true}, want: "it is stopping"},
		{peer: Peer{Contact: noon, progress: since(2)}, unregistered: true, want: "it has not registered yet"},
		{peer: Peer{Contact: noon, progress: progress{Matched: 30}}, want: "it still lacks 70 of 100 log entries"},
		{peer: Peer{Contact: noon, progress: since(1)}, want: "it has only just caught up"},
		{peer: Peer{Contact: noon, progress: since(2), Condition: condition.Condition{Grade: condition.Damaged, Why: errDown}}, want: "it is damaged: down"},
	} {
		if got := c.peer.Lacks(!c.unregistered, 100, noon, time.Second); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.peer, got, c.want)
		}
	}
}

func TestSilent(t *testing.T) {
	followed := func(seconds time.Duration) progress { return progress{Followed: ago(seconds)} }
	for _, c := range []struct {
		name              string
		peer              Peer
		limit             time.Duration
		silent, unreached bool
	}{
		{"dead", Peer{Contact: ago(11), progress: followed(11)}, 10 * time.Second, true, true},
		{"no limit is set", Peer{Contact: ago(11), progress: followed(11)}, 0, false, false},
		{"it answers", Peer{Contact: ago(9), progress: followed(11)}, 10 * time.Second, false, false},
		{"the leader is new", Peer{progress: followed(9)}, 10 * time.Second, false, false},
		{"it failed before the election", Peer{progress: followed(4), failing: ago(11)}, 10 * time.Second, false, true},
	} {
		if silent, unreached := c.peer.Silent(noon, c.limit), c.peer.Unreached(noon, c.limit); silent != c.silent || unreached != c.unreached {
			t.Errorf("%s: silent %v, unreached %v", c.name, silent, unreached)
		}
	}
}

func TestVerdictThresholds(t *testing.T) {
	for _, c := range []struct {
		name          string
		peer          Peer
		follows, down bool
	}{
		{"well", Peer{Contact: noon, progress: progress{Matched: 1, Followed: ago(3)}}, true, false},
		{"it answers, but accepts nothing", Peer{Contact: noon, progress: progress{Matched: 1, Followed: ago(4)}}, false, false},
		{"dead", Peer{Contact: ago(4), progress: progress{Matched: 1, Followed: ago(4)}}, false, true},
		{"the leader is new", Peer{Contact: ago(60), progress: progress{Followed: noon}}, true, false},
		{"it failed before the election", Peer{Contact: ago(2), Err: errDown, progress: progress{Followed: noon}}, false, true},
		{"it has refused entries a moment ago", Peer{Contact: ago(2), Err: errDown, progress: progress{Followed: noon, Full: true}}, false, false},
	} {
		if follows, down := c.peer.Follows(noon, time.Second), c.peer.Down(noon, time.Second); follows != c.follows || down != c.down {
			t.Errorf("%s: follows %v, down %v", c.name, follows, down)
		}
	}
}
