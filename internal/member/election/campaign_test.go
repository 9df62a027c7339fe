package election

import (
	"cmp"
	"testing"
	"time"

	"github.com/replkv/replkv/transport"
)

const (
	ms = time.Millisecond
	s  = time.Second
)

// defaults gives a timing the default timeouts.
func defaults(t Timing) Timing {
	t.ElectionTimeout = s
	t.HeartbeatInterval = 100 * ms
	return t
}

func TestTimers(t *testing.T) {
	for name, test := range map[string]struct {
		timing        Timing
		member        Member
		current, want Timers
	}{
		"an idle follower":                 {Timing{}, Member{}, Timers{}, Timers{s, s}},
		"a busy follower":                  {Timing{Allowance: 2 * s}, Member{}, Timers{}, Timers{2 * s, 5 * s}},
		"the same without its peak":        {Timing{Allowance: 2 * s}.Idle(), Member{}, Timers{}, Timers{s, s}},
		"its leader is gone":               {Timing{Allowance: 2 * s, LeaderGone: true}, Member{}, Timers{}, Timers{5 * s, 5 * s}},
		"a busy leader":                    {Timing{Allowance: 2 * s}, Member{Role: Leader}, Timers{}, Timers{s, 3 * s}},
		"a candidate whose peak is ebbing": {Timing{Allowance: 200 * ms}, Member{Role: Candidate}, Timers{2 * s, 5 * s}, Timers{2 * s, 2 * s}},
		"a candidate whose peak is over":   {Timing{}, Member{Role: Candidate}, Timers{2 * s, 5 * s}, Timers{s, s}},
		"a sole voter that may not vote":   {Timing{}, Member{SoleVoter: true, Abstains: true}, Timers{}, Timers{Endless, Endless}},
		"it may vote again":                {Timing{Allowance: 2 * s}, Member{Role: Candidate, SoleVoter: true}, Timers{Endless, Endless}, Timers{2 * s, 5 * s}},
		"one of several that may not vote": {Timing{}, Member{Abstains: true}, Timers{}, Timers{s, s}},
	} {
		if got := defaults(test.timing).Timers(test.member, test.current); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func TestWaits(t *testing.T) {
	gone := func(id string) transport.FailoverReport {
		return transport.FailoverReport{ID: id, Will: transport.Willing, Gone: true}
	}
	among := func(own string, missing bool) Reports {
		return Reports{Own: gone(own), Others: []transport.FailoverReport{gone("b")}, Voters: 3, Missing: missing, Exchange: 10 * ms}
	}
	delay := func(timing Timing, v Reports) time.Duration {
		pause, campaigns := defaults(timing).Delay(v, 0)
		if !campaigns {
			t.Errorf("no campaign for %+v", v)
		}
		return pause
	}
	late := among("a", false)
	late.Own.Term, late.Others[0].Term = 2, 2
	late.Others = append(late.Others, transport.FailoverReport{ID: "c", Term: 1, Will: transport.Willing})
	for name, test := range map[string]struct{ got, want time.Duration }{
		"a silent leader, at the earliest": {defaults(Timing{}).GiveUp(0), s},
		"a silent leader, at the latest":   {defaults(Timing{}).GiveUp(1), 1250 * ms},
		"a single store":                   {defaults(Timing{Alone: true}).Start(1), 0},
		"a sole voter":                     {defaults(Timing{}).Start(2), 50 * ms},
		"it may have lost its disk":        {defaults(Timing{}).Start(1), s},
		"the first for a fast failover":    {delay(Timing{}, among("a", false)), 0},
		"a report is missing":              {delay(Timing{}, among("a", true)), 60 * ms},
		"a report is of the previous term": {delay(Timing{}, late), 60 * ms},
		"the second for a fast failover":   {delay(Timing{Sync: 2 * ms}, among("c", false)), 155 * ms},
		"an election with slow disks":      {defaults(Timing{Sync: 30 * ms}).RankAgain(), 825 * ms},
	} {
		if test.got != test.want {
			t.Errorf("%s: %v, want %v", name, test.got, test.want)
		}
	}
}

func TestPreVotes(t *testing.T) {
	log := func(id string, index uint64) *transport.FailoverReport {
		return &transport.FailoverReport{ID: id, LogIndex: index}
	}
	own := *log("c", 5)
	for name, test := range map[string]struct {
		asker   Asker
		contest Contest
		want    error
		yields  bool
	}{
		"nothing is known against it":       {asker: Asker{}},
		"a replaced leader":                 {asker: Asker{Replaced: 8, Leaderless: 7 * s}, want: ErrReplaced},
		"nobody else has won":               {asker: Asker{Replaced: 8, Leaderless: 8 * s}},
		"it loses large messages":           {asker: Asker{Doubted: true}, want: ErrDoubted},
		"it refuses connections":            {asker: Asker{Unreachable: true, Leaderless: 3 * s}, want: ErrUnreachable},
		"it may have the only log":          {asker: Asker{Unreachable: true, Doubted: true, Leaderless: 4 * s}},
		"it is the first to ask":            {contest: Contest{Own: own, Candidate: log("b", 5)}},
		"a tie with a lower ID":             {contest: Contest{Own: own, Candidate: log("b", 5), Overlaps: true}, want: ErrSelfFirst},
		"a tie with a higher ID":            {contest: Contest{Own: own, Candidate: log("d", 5), Overlaps: true}},
		"a tie with a longer log":           {contest: Contest{Own: own, Candidate: log("b", 6), Overlaps: true}},
		"this member asks for votes":        {contest: Contest{Own: own, Candidate: log("d", 5), Standing: true}, want: ErrSelfFirst},
		"this member has had its time":      {contest: Contest{Own: own, Candidate: log("b", 5), Overlaps: true, Standing: true, Age: 500 * ms}},
		"it supports another":               {contest: Contest{Backed: log("b", 5)}, yields: true},
		"that one asks again":               {contest: Contest{Own: own, Backed: log("b", 5), Candidate: log("b", 5), Overlaps: true}, yields: true},
		"a later one asks":                  {contest: Contest{Backed: log("d", 5), BackedFor: 125 * ms, Candidate: log("b", 5)}, want: ErrOtherFirst, yields: true},
		"an earlier one asks at once":       {contest: Contest{Backed: log("d", 5), Candidate: log("e", 5)}, want: ErrOtherFirst, yields: true},
		"an earlier one asks after a while": {contest: Contest{Backed: log("d", 5), BackedFor: 125 * ms, Candidate: log("e", 5)}, yields: true},
		"the other has had its time":        {contest: Contest{Backed: log("d", 5), Candidate: log("b", 5), Age: 500 * ms}},
	} {
		timing := defaults(Timing{})
		objection := cmp.Or(timing.Objection(test.contest), timing.Distrust(test.asker))
		if yields := timing.Yields(test.contest); objection != test.want || yields != test.yields {
			t.Errorf("%s: objection %v, yields: %v", name, objection, yields)
		}
	}
	if err := defaults(Timing{Allowance: s}).Objection(Contest{Backed: log("d", 5), Candidate: log("e", 5)}); err != nil {
		t.Errorf("in a busy process, the order does not decide: %v", err)
	}
}
