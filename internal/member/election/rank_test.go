package election

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/replkv/replkv/transport"
)

func rankOf(own transport.FailoverReport, others []transport.FailoverReport, voters int) (rank int, ok bool) {
	return (&Reports{Own: own, Others: others, Voters: voters}).rank()
}

func TestRank(t *testing.T) {
	gone := func(id string, index uint64, will transport.Will) transport.FailoverReport {
		return transport.FailoverReport{ID: id, Term: 2, Will: will, Gone: true, LogTerm: 2, LogIndex: index}
	}
	const never = -1
	for name, c := range map[string]struct {
		voters int
		others []transport.FailoverReport
		want   int
	}{
		"alone":                          {3, nil, never},
		"one of two voters":              {2, nil, never},
		"the other still has its leader": {3, []transport.FailoverReport{{ID: "c", Term: 2, Will: transport.Willing}}, never},
		"the other is of an old release": {3, []transport.FailoverReport{{ID: "c", Term: 2}}, never},
		"it speaks of an earlier leader": {3, []transport.FailoverReport{{ID: "c", Term: 1, Gone: true}}, never},
		"the lower ID":                   {3, []transport.FailoverReport{gone("c", 5, transport.Willing)}, 0},
		"the higher ID":                  {3, []transport.FailoverReport{gone("a", 5, transport.Willing)}, 1},
		"the other avoids leading":       {3, []transport.FailoverReport{gone("a", 5, transport.Reluctant)}, 0},
		"the longer log":                 {3, []transport.FailoverReport{gone("a", 4, transport.Willing)}, 0},
		"a log that cannot win":          {3, []transport.FailoverReport{gone("c", 6, transport.Declines)}, never},
		"two of five":                    {5, []transport.FailoverReport{gone("c", 5, transport.Willing), {ID: "d"}}, never},
		"behind a longer log":            {5, []transport.FailoverReport{gone("c", 5, transport.Willing), gone("d", 5, transport.Willing), gone("e", 6, transport.Willing)}, 1},
		"the longer log may not lead":    {5, []transport.FailoverReport{gone("c", 5, transport.Willing), gone("d", 5, transport.Willing), gone("e", 6, transport.Declines)}, 0},
		"another election is on its way": {5, []transport.FailoverReport{gone("c", 5, transport.Willing), gone("d", 5, transport.Willing), {ID: "e", Term: 3}}, never},
	} {
		if rank, ok := rankOf(gone("b", 5, transport.Willing), c.others, c.voters); ok != (c.want != never) || ok && rank != c.want {
			t.Errorf("%s: rank %d, %v; want %d", name, rank, ok, c.want)
		}
		if _, ok := rankOf(gone("b", 5, transport.Declines), c.others, c.voters); ok {
			t.Errorf("%s: a member that declines campaigns", name)
		}
	}
}

func TestNoTwoShareArankOf(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		var all []transport.FailoverReport
		for i := range 4 {
			all = append(all, transport.FailoverReport{ID: fmt.Sprint(i), Term: 3, Will: transport.Declines + transport.Will(random.IntN(3)), Gone: random.IntN(5) > 0, LogTerm: random.Uint64N(2), LogIndex: random.Uint64N(2)})
		}
		taken := map[int]bool{}
		for i, own := range all {
			if rank, ok := rankOf(own, slices.Delete(slices.Clone(all), i, i+1), 5); ok && taken[rank] {
				t.Fatalf("two have rank %d: %+v", rank, all)
			} else if ok {
				taken[rank] = true
			}
		}
	}
}
