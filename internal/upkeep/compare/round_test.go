package compare

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

// TestTally writes each member as its hash, in lower case for a non-voter, and as "-" if it has not answered.
// The first member is the one that judges.
func TestTally(t *testing.T) {
	for members, want := range map[string]string{
		"A": "agreed", "AAA": "agreed", "AAa": "agreed",
		"AA-": "unknown", "-AB": "unknown", "A--": "unknown",
		"AAB": "right", "AAABB": "right", "AAb": "right", "Aab": "right",
		"ABB": "wrong", "aBB": "wrong", "AABBB": "wrong", "ABBB-": "wrong",
		"AB": "disputed", "AB-": "disputed", "ABC": "disputed", "AABB": "disputed", "ABB--": "disputed",
		"Ab": "disputed", "aB": "disputed", "Abb": "disputed", "AB-bb": "disputed",
	} {
		var answers []answer
		for i, hash := range strings.Split(members, "") {
			a := answer{Member: kv.Member{ID: string(rune('0' + i)), Nonvoter: hash >= "a"}, hash: strings.ToUpper(hash)}
			if hash == "-" {
				a.hash, a.unknown = "", errors.New("no answer")
			}
			answers = append(answers, a)
		}
		r, got := tally("0", "the items", answers), "wrong"
		switch {
		case r.agreed():
			got = "agreed"
		case !r.differs():
			got = "unknown"
		case r.majority == nil:
			got = "disputed"
		case slices.Contains(r.majority, "0"):
			got = "right"
		}
		if got != want || errors.Is(r.finding, kv.ErrCorrupt) != r.differs() {
			t.Errorf("%s: %s (%v), want %s", members, got, r.finding, want)
		}
	}
}
