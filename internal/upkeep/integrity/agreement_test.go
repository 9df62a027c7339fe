package integrity

import (
	"errors"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
)

// TestAgreement writes the rounds of a comparison during a dispute. Member 0 compares. A member is
// "I" with an independent state, "C" with a copy of member 0's, "L" if it lags, and "-" if it does
// not answer. "_" is a silent non-voter.
func TestAgreement(t *testing.T) {
	for rounds, want := range map[string]string{
		"ICI ICI":     "decides corroborates acceptable",
		"ICI_ ICI_":   "decides corroborates acceptable",
		"ICC ICC":     "acceptable",
		"ICC_ ICC_":   "acceptable",
		"I I":         "acceptable",
		"II- II-":     "corroborates acceptable",
		"IIL III":     "corroborates",
		"ICI IC- ICI": "",
		"ICI IC":      "",
		"IC ICI":      "acceptable",
		"ICI ICC":     "acceptable",
		"ICC ICI":     "acceptable",
		"III LII":     "",
	} {
		var a *agreement
		for _, members := range strings.Fields(rounds) {
			var answers []answer
			for i, kind := range members {
				m := answer{Peer: condition.Peer{Member: kv.Member{ID: string(rune('0' + i)), Nonvoter: kind == '_'}}, hashed: hashed{sum: "A"}}
				switch m.Grade, m.Recorded = condition.Well, m.Recorded.AfterVotes(nil, ""); kind {
				case 'C':
					m.Sources = []string{"0"}
				case 'L':
					m.unknown = errors.New("it lags")
				case '-', '_':
					m.record(nil, errors.New("no answer"))
				}
				answers = append(answers, m)
			}
			r := tally("0", nil, answers)
			if a == nil {
				a = newAgreement(r)
			}
			a.add(r)
		}
		for what, got := range map[string]bool{"decides": a.decides(), "corroborates": a.corroborates(), "acceptable": a.acceptable()} {
			if got != strings.Contains(want, what) {
				t.Errorf("%s: %s is %v", rounds, what, got)
			}
		}
	}
}
