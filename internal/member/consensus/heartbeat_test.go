package consensus

import (
	"testing"
	"time"
)

func TestContactCountsForItsTermAndFromItsRequest(t *testing.T) {
	type outcome struct {
		term    uint64
		age     time.Duration
		follows bool
	}
	for name, c := range map[string]struct {
		outcomes []outcome
		want     bool
	}{
		"no answer":                      {nil, false},
		"a recent answer":                {[]outcome{{2, time.Minute, true}}, true},
		"an answer to an old request":    {[]outcome{{2, 2 * time.Hour, true}}, false},
		"an earlier term":                {[]outcome{{1, 0, true}}, false},
		"a late one of an earlier term":  {[]outcome{{2, 2 * time.Hour, true}, {1, 0, true}}, false},
		"a later term":                   {[]outcome{{2, 0, true}, {3, 0, true}}, false},
		"a later request has failed":     {[]outcome{{2, 0, false}, {2, time.Minute, true}}, false},
		"only an earlier one has failed": {[]outcome{{2, 0, true}, {2, time.Minute, false}}, true},
	} {
		var all contacts
		for _, o := range c.outcomes {
			all.note("b", o.term, contact{asked: time.Now().Add(-o.age), follows: o.follows})
		}
		if got := all.within(time.Hour, "b", 2); got != c.want || all.within(time.Hour, "c", 2) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestSlowAnswerCountsForHalfALease(t *testing.T) {
	const lease = time.Hour
	for name, c := range map[string]struct {
		took, age time.Duration
		follows   bool
		want      bool
	}{
		"slow and recent":     {50 * time.Minute, 20 * time.Minute, true, true},
		"slow and old":        {50 * time.Minute, 31 * time.Minute, true, false},
		"fast":                {29 * time.Minute, 0, true, false},
		"slower than a lease": {lease, 0, true, false},
		"a slow failure":      {50 * time.Minute, 0, false, false},
	} {
		var all contacts
		all.note("b", 2, contact{asked: time.Now().Add(-c.age - c.took), took: c.took, follows: c.follows})
		if got := all.slow(lease, "b", 2); got != c.want || all.slow(lease, "b", 3) || all.slow(lease, "c", 2) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
