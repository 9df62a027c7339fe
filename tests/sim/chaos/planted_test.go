//go:build linux

package chaos

import (
	"maps"
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

// plantedRound returns a round without machines, for testing the checks.
func plantedRound(t *testing.T) *round {
	return &round{l: &lab{t: t}, prefix: "r1/"}
}

// wantViolation checks that a violation containing text was found. If text is "", there must not be
// any.
func (r *round) wantViolation(t *testing.T, text string) {
	t.Helper()
	found := strings.Join(r.l.violations(), "\n")
	if text == "" && found != "" || !strings.Contains(found, text) {
		t.Errorf("want a violation %q, got %q", text, found)
	}
}

func TestPlantedSequence(t *testing.T) {
	item := func(version int64) kv.Item { return kv.Item{Key: "keep/r1/seq/0/000000", Version: version} }
	for _, c := range []struct {
		there []kv.Item
		fate  kv.Outcome
		says  string
	}{
		{[]kv.Item{item(1)}, kv.OutcomeDone, ""},
		{[]kv.Item{item(1)}, kv.OutcomeUnknown, ""},
		{nil, kv.OutcomeUnknown, ""},
		{nil, kv.OutcomeDone, "was acknowledged, but is lost"},
		{[]kv.Item{item(1)}, kv.OutcomeNotDone, "was not done, but exists"},
		{[]kv.Item{item(2)}, kv.OutcomeDone, "was written twice"},
		{[]kv.Item{item(2)}, kv.OutcomeUnknown, "was written twice"},
	} {
		r := plantedRound(t)
		s := newSequences(r)
		s.fates[item(1).Key] = c.fate
		s.judge(c.there)
		r.wantViolation(t, c.says)
	}
}

// TestPlantedPower checks which values a counter may have after a power failure. It may fall back
// to a write with an unknown outcome that was in progress at the time or during the previous cycle,
// but not to an older one.
func TestPlantedPower(t *testing.T) {
	newest := map[string]int{"counter/1": 7_000_004}
	p := &powerRun{cycles: 7, acked: []string{"c7/1"}, maybe: map[string]int{"counter/1=6000008": 6, "counter/1=5000008": 5}}
	for value, want := range map[string]int{"7000004": 0, "7000008": 0, "6000008": 0, "5000008": 1, "6000004": 1, "": 1} {
		p.newest = maps.Clone(newest)
		if lost := p.missing(map[string]string{"c7/1": "", "counter/1": value}); len(lost) != want {
			t.Errorf("%q: %q", value, lost)
		}
	}
	p.newest = newest
	if lost := p.missing(map[string]string{"counter/1": "7000004"}); len(lost) != 1 {
		t.Errorf("%q", lost)
	}
}
