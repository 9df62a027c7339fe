package membership

import (
	"testing"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
)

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
		if p.keepsUp(end, time.Second) != c.keepsUp || p.steady.Equal(end) != c.keepsUp || p.keepsUp(end.Add(3*time.Second), time.Second) {
			t.Errorf("%+v: %+v", c, p)
		}
		p.interrupt()
		if p.advance(p.matched, index(10*time.Second), end, time.Second); p.keepsUp(end, time.Second) {
			t.Errorf("%+v: it keeps up right after a failure", c)
		}
	}
}

func TestLacks(t *testing.T) {
	since := func(seconds time.Duration) progress { return progress{current: noon, caughtUp: ago(seconds)} }
	for _, c := range []struct {
		peer         peerState
		unregistered bool
		want         string
	}{
		{peer: peerState{contact: noon, progress: since(2)}},
		{peer: peerState{contact: ago(1), err: errDown, progress: since(2)}}, // one request may fail
		{peer: peerState{contact: ago(2), err: errDown, progress: since(2)}, want: "it is unreachable: down"},
		{peer: peerState{err: errDown}, want: "it is unreachable: down"},
		{peer: peerState{contact: noon, progress: since(2), stopping: true}, want: "it is stopping"},
		{peer: peerState{contact: noon, progress: since(2)}, unregistered: true, want: "it has not registered yet"},
		{peer: peerState{contact: noon, progress: progress{matched: 30}}, want: "it still lacks 70 of 100 log entries"},
		{peer: peerState{contact: noon, progress: since(1)}, want: "it has only just caught up"},
		{peer: peerState{contact: noon, progress: since(2), condition: condition.Condition{Grade: condition.Damaged, Why: errDown}}, want: "it is damaged: down"},
	} {
		if got := c.peer.lacks(!c.unregistered, 100, noon, time.Second); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.peer, got, c.want)
		}
	}
}

func TestSilent(t *testing.T) {
	followed := func(seconds time.Duration) progress { return progress{followed: ago(seconds)} }
	for _, c := range []struct {
		name              string
		peer              peerState
		limit             time.Duration
		silent, unreached bool
	}{
		{"dead", peerState{contact: ago(11), progress: followed(11)}, 10 * time.Second, true, true},
		{"no limit is set", peerState{contact: ago(11), progress: followed(11)}, 0, false, false},
		{"it answers", peerState{contact: ago(9), progress: followed(11)}, 10 * time.Second, false, false},
		{"the leader is new", peerState{progress: followed(9)}, 10 * time.Second, false, false},
		{"it failed before the election", peerState{progress: followed(4), failing: ago(11)}, 10 * time.Second, false, true},
	} {
		if silent, unreached := c.peer.silent(noon, c.limit), c.peer.unreached(noon, c.limit); silent != c.silent || unreached != c.unreached {
			t.Errorf("%s: silent %v, unreached %v", c.name, silent, unreached)
		}
	}
}
