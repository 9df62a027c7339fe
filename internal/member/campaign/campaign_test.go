package campaign

import (
	"testing"
	"time"

	"github.com/replkv/replkv/internal/bridge/vacancy"
)

const (
	ms = time.Millisecond
	s  = time.Second
)

// decide gives the situation the default timeouts.
func decide(situation Situation) Plan {
	situation.ElectionTimeout, situation.HeartbeatInterval = s, 100*ms
	return Decide(situation)
}

func TestTimers(t *testing.T) {
	for name, test := range map[string]struct {
		Situation
		want Timers
	}{
		"an idle follower":                 {Situation{}, Timers{s, s}},
		"a busy follower":                  {Situation{Allowance: 2 * s}, Timers{2 * s, 5 * s}},
		"its leader is gone":               {Situation{Allowance: 2 * s, LeaderGone: true}, Timers{5 * s, 5 * s}},
		"a busy leader":                    {Situation{Allowance: 2 * s, Role: Leader}, Timers{s, 3 * s}},
		"a candidate whose peak is ebbing": {Situation{Allowance: 200 * ms, Role: Candidate, Timers: Timers{2 * s, 5 * s}}, Timers{2 * s, 2 * s}},
		"a candidate whose peak is over":   {Situation{Role: Candidate, Timers: Timers{2 * s, 5 * s}}, Timers{s, s}},
		"a sole voter that may not vote":   {Situation{SoleVoter: true, Abstains: true}, Timers{Endless, Endless}},
		"it may vote again":                {Situation{SoleVoter: true, Allowance: 2 * s, Role: Candidate, Timers: Timers{Endless, Endless}}, Timers{2 * s, 5 * s}},
		"one of several that may not vote": {Situation{Abstains: true}, Timers{s, s}},
	} {
		if got := decide(test.Situation).Timers; got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func TestWaits(t *testing.T) {
	gone := func(id string) vacancy.Report { return vacancy.Report{ID: id, Will: vacancy.Willing, Gone: true} }
	among := func(own string, missing bool) *Vacancy {
		return &Vacancy{Own: gone(own), Others: []vacancy.Report{gone("b")}, Voters: 3, Missing: missing, Exchange: 10 * ms}
	}
	late := among("a", false)
	late.Own.Term, late.Others[0].Term = 2, 2
	late.Others = append(late.Others, vacancy.Report{ID: "c", Term: 1, Will: vacancy.Willing})
	for name, test := range map[string]struct{ got, want time.Duration }{
		"a silent leader, at the earliest": {decide(Situation{}).GiveUp, s},
		"a silent leader, at the latest":   {decide(Situation{Chance: 1}).GiveUp, 1250 * ms},
		"a single store":                   {decide(Situation{Alone: true, EmptyLog: true}).Start, 0},
		"a sole voter":                     {decide(Situation{}).Start, 50 * ms},
		"it may have lost its disk":        {decide(Situation{EmptyLog: true}).Start, s},
		"the first for a vacancy":          {decide(Situation{Vacancy: among("a", false)}).Turn, 0},
		"a report is missing":              {decide(Situation{Vacancy: among("a", true)}).Turn, 60 * ms},
		"a report is of the previous term": {decide(Situation{Vacancy: late}).Turn, 60 * ms},
		"the second for a vacancy":         {decide(Situation{Vacancy: among("c", false), Sync: 2 * ms}).Turn, 155 * ms},
		"an election with slow disks":      {decide(Situation{Sync: 30 * ms}).RankAgain, 825 * ms},
	} {
		if test.got != test.want {
			t.Errorf("%s: %v, want %v", name, test.got, test.want)
		}
	}
}

func TestPreVotes(t *testing.T) {
	log := func(id string, index uint64) *vacancy.Report { return &vacancy.Report{ID: id, LogIndex: index} }
	own := *log("c", 5)
	for name, test := range map[string]struct {
		asker   *Asker
		contest *Contest
		want    error
		yields  bool
	}{
		"nothing is known against it":       {asker: &Asker{}},
		"a replaced leader":                 {asker: &Asker{Replaced: 8, Leaderless: 7 * s}, want: ErrReplaced},
		"nobody else has won":               {asker: &Asker{Replaced: 8, Leaderless: 8 * s}},
		"it loses large messages":           {asker: &Asker{Doubted: true}, want: ErrDoubted},
		"it refuses connections":            {asker: &Asker{Unreachable: true, Leaderless: 3 * s}, want: ErrUnreachable},
		"it may have the only log":          {asker: &Asker{Unreachable: true, Doubted: true, Leaderless: 4 * s}},
		"it is the first to ask":            {contest: &Contest{Own: own, Candidate: log("b", 5)}},
		"a tie with a lower ID":             {contest: &Contest{Own: own, Candidate: log("b", 5), Overlaps: true}, want: ErrOwnTurn},
		"a tie with a higher ID":            {contest: &Contest{Own: own, Candidate: log("d", 5), Overlaps: true}},
		"a tie with a longer log":           {contest: &Contest{Own: own, Candidate: log("b", 6), Overlaps: true}},
		"this member asks for votes":        {contest: &Contest{Own: own, Candidate: log("d", 5), Standing: true}, want: ErrOwnTurn},
		"this member has had its time":      {contest: &Contest{Own: own, Candidate: log("b", 5), Overlaps: true, Standing: true, Age: 500 * ms}},
		"it supports another":               {contest: &Contest{Backed: log("b", 5)}, yields: true},
		"that one asks again":               {contest: &Contest{Own: own, Backed: log("b", 5), Candidate: log("b", 5), Overlaps: true}, yields: true},
		"a later one asks":                  {contest: &Contest{Backed: log("d", 5), BackedFor: 125 * ms, Candidate: log("b", 5)}, want: ErrOthersTurn, yields: true},
		"an earlier one asks at once":       {contest: &Contest{Backed: log("d", 5), Candidate: log("e", 5)}, want: ErrOthersTurn, yields: true},
		"an earlier one asks after a while": {contest: &Contest{Backed: log("d", 5), BackedFor: 125 * ms, Candidate: log("e", 5)}, yields: true},
		"the other has had its time":        {contest: &Contest{Backed: log("d", 5), Candidate: log("b", 5), Age: 500 * ms}},
	} {
		if p := decide(Situation{Asker: test.asker, Contest: test.contest}); p.Objection != test.want || p.Yields != test.yields {
			t.Errorf("%s: objection %v, yields: %v", name, p.Objection, p.Yields)
		}
	}
	if p := decide(Situation{Allowance: s, Contest: &Contest{Backed: log("d", 5), Candidate: log("e", 5)}}); p.Objection != nil {
		t.Errorf("in a busy process, the order does not decide: %v", p.Objection)
	}
}
