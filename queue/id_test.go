package queue

import (
	"math"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestIDNamesTheFirstKey(t *testing.T) {
	form := regexp.MustCompile(`^[0-9A-Z]{26}$`)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(1234567 * time.Nanosecond)
		for _, delay := range []time.Duration{-time.Hour, 0, 1, time.Millisecond, 90 * time.Minute, math.MaxInt64} {
			id := newID(delay)
			p, err := Queue[int]{}.parse(kv.Item{Key: firstKey(id)})
			if err != nil || p.id != id || !form.MatchString(id) || !periodOf(id).IsZero() {
				t.Fatalf("delay %v: the ID %q has the key %q, want a key of that ID: %v", delay, id, firstKey(id), err)
			}
			late := p.due.Sub(time.Now().Add(max(delay, 0)))
			switch {
			case delay <= 0 && (p.state() != Ready || late != 0):
				t.Errorf("delay %v: the job is %s and due in %v, want it ready and due at once", delay, p.state(), late)
			case delay > 0 && (p.state() != Delayed || late != 0):
				t.Errorf("delay %v: the job is %s and due %v late, want it delayed and on time", delay, p.state(), late)
			}
		}
	})
}

func TestJobsKeepTheirOrderWhenTheCounterWraps(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second, 1500 * time.Microsecond} {
		for _, pause := range []time.Duration{0, 70 * time.Microsecond} {
			synctest.Test(t, func(t *testing.T) {
				enqueued.mu.Lock()
				enqueued.counter = counterEnd - 20
				enqueued.mu.Unlock()
				previous := ""
				for range 60 {
					key := firstKey(newID(delay))
					if key <= previous {
						t.Fatalf("delay %v, pause %v: the key %s follows %s, want it to sort later", delay, pause, key, previous)
					}
					previous = key
					time.Sleep(pause)
				}
				time.Sleep(time.Second)
				newID(0) // forgets the wrap, because the next test's clock begins at the same time
			})
		}
	}
}

// Two times with monotonic readings are compared by those, which advance while a coarse wall clock
// stands still. This test needs real time, because virtual time has no such readings.
func TestWrapIsTimedByTheWallClock(t *testing.T) {
	s := sequence{counter: counterEnd - 1}
	s.next()
	if s.notBefore.IsZero() || s.notBefore != s.notBefore.Round(0) {
		t.Errorf("the counter has wrapped at %v, want a time without a monotonic reading", s.notBefore)
	}
}

func TestProcessesBeginWithDifferentCounters(t *testing.T) {
	_, first := newSequence().next()
	for range 10 {
		if _, n := newSequence().next(); n != first {
			return
		}
	}
	t.Errorf("every sequence begins at %d, want a random number", first)
}
