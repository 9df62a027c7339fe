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
			t.Errorf("%s: contact with b within an hour = %v, want %v, and no contact with c", name, got, c.want)
		}
	}
}

func TestRepeatedSlowAnswersCountForHalfALease(t *testing.T) {
	const lease = 60
	type answer struct { // in minutes
		age, took time.Duration
		follows   bool
	}
	first := answer{200, 40, true}
	for name, c := range map[string]struct {
		answers []answer
		want    bool
	}{
		"slow twice":              {[]answer{first, {20, 50, true}}, true},
		"slow once":               {[]answer{{20, 50, true}}, false},
		"two in the same pause":   {[]answer{{0, 50, true}, {0, 40, true}}, false},
		"overlapping in a series": {[]answer{first, {0, 50, true}, {0, 40, true}}, true},
		"the last one is old":     {[]answer{first, {31, 50, true}}, false},
		"the last one is fast":    {[]answer{first, {0, 29, true}}, false},
		"a fast one in between":   {[]answer{first, {100, 1, true}, {0, 50, true}}, false},
		"slower than a lease":     {[]answer{first, {0, lease, true}}, false},
		"the last request failed": {[]answer{first, {0, 50, false}}, false},
	} {
		var all contacts
		now := time.Now()
		for _, a := range c.answers {
			all.note("b", 2, contact{asked: now.Add(-(a.age + a.took) * time.Minute), took: slowAnswer(a.took*time.Minute, lease*time.Minute), follows: a.follows})
		}
		const d = lease / 2 * time.Minute
		if got := all.slow(d, "b", 2); got != c.want || all.slow(d, "b", 3) || all.slow(d, "c", 2) {
			t.Errorf("%s: slow for b in term 2 = %v, want %v, and false for term 3 and for c", name, got, c.want)
		}
	}
}
