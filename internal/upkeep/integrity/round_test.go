package integrity

import (
	"errors"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
)

// TestTally writes each member as its hash, in lower case for a non-voter, as "-" if it has not
// answered, and as "!" if it cannot read the data. The first member is the one that judges.
func TestTally(t *testing.T) {
	for members, want := range map[string]string{
		"A": "agreed", "AAA": "agreed", "AAa": "agreed",
		"AA-": "unknown", "-AB": "unknown", "A--": "unknown",
		"AAB": "right", "AAABB": "right", "AAb": "right", "Aab": "right",
		"ABB": "wrong", "aBB": "wrong", "AABBB": "wrong", "ABBB-": "wrong",
		"AB": "disputed", "AB-": "disputed", "ABC": "disputed", "AABB": "disputed", "ABB--": "disputed",
		"!AA": "unknown", "!AB": "disputed", "!AAAB": "right",
		"Ab": "disputed", "aB": "disputed", "Abb": "disputed", "AB-bb": "disputed",
	} {
		var answers []answer
		for i, hash := range strings.Split(members, "") {
			a := answer{Peer: condition.Peer{Member: kv.Member{ID: string(rune('0' + i)), Nonvoter: hash >= "a"}}, hashed: hashed{sum: strings.ToUpper(hash)}}
			if hash == "-" || hash == "!" {
				a.unknown = errors.New("no hash")
			}
			if hash == "!" {
				a.Grade = condition.Damaged
			}
			answers = append(answers, a)
		}
		r, got := tally("0", nil, answers), "wrong"
		switch {
		case r.agreed():
			got = "agreed"
		case r.difference == nil:
			got = "unknown"
		case r.majority == nil:
			got = "disputed"
		case !r.outvoted():
			got = "right"
		}
		if got != want || errors.Is(r.difference, kv.ErrCorrupt) != (len(r.others) > 0) {
			t.Errorf("%s: %s (%v), want %s", members, got, r.difference, want)
		}
	}
}
