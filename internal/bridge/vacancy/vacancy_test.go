package vacancy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRank(t *testing.T) {
	gone := func(id string, index uint64, will Will) Report {
		return Report{ID: id, Term: 2, Will: will, Gone: true, LogTerm: 2, LogIndex: index}
	}
	const never = -1
	for name, c := range map[string]struct {
		voters int
		others []Report
		want   int
	}{
		"alone":                          {3, nil, never},
		"one of two voters":              {2, nil, never},
		"the other still has its leader": {3, []Report{{ID: "c", Term: 2, Will: Willing}}, never},
		"the other is of an old release": {3, []Report{{ID: "c", Term: 2}}, never},
		"it speaks of an earlier leader": {3, []Report{{ID: "c", Term: 1, Gone: true}}, never},
		"the lower ID":                   {3, []Report{gone("c", 5, Willing)}, 0},
		"the higher ID":                  {3, []Report{gone("a", 5, Willing)}, 1},
		"the other avoids leading":       {3, []Report{gone("a", 5, Reluctant)}, 0},
		"the longer log":                 {3, []Report{gone("a", 4, Willing)}, 0},
		"a log that cannot win":          {3, []Report{gone("c", 6, Declines)}, never},
		"two of five":                    {5, []Report{gone("c", 5, Willing), {ID: "d"}}, never},
		"behind a longer log":            {5, []Report{gone("c", 5, Willing), gone("d", 5, Willing), gone("e", 6, Willing)}, 1},
		"the longer log may not lead":    {5, []Report{gone("c", 5, Willing), gone("d", 5, Willing), gone("e", 6, Declines)}, 0},
		"another election is on its way": {5, []Report{gone("c", 5, Willing), gone("d", 5, Willing), {ID: "e", Term: 3}}, never},
	} {
		if rank, ok := Rank(gone("b", 5, Willing), c.others, c.voters); ok != (c.want != never) || ok && rank != c.want {
			t.Errorf("%s: rank %d, %v; want %d", name, rank, ok, c.want)
		}
		if _, ok := Rank(gone("b", 5, Declines), c.others, c.voters); ok {
			t.Errorf("%s: a member that declines campaigns", name)
		}
	}
}

func TestNoTwoShareARank(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		var all []Report
		for i := range 4 {
			all = append(all, Report{ID: fmt.Sprint(i), Term: 3, Will: Declines + Will(random.IntN(3)), Gone: random.IntN(5) > 0, LogTerm: random.Uint64N(2), LogIndex: random.Uint64N(2)})
		}
		taken := map[int]bool{}
		for i, own := range all {
			if rank, ok := Rank(own, slices.Delete(slices.Clone(all), i, i+1), 5); ok && taken[rank] {
				t.Fatalf("two have rank %d: %+v", rank, all)
			} else if ok {
				taken[rank] = true
			}
		}
	}
}
