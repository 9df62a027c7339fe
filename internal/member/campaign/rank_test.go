package campaign

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/bridge/vacancy"
)

func rankOf(own vacancy.Report, others []vacancy.Report, voters int) (rank int, ok bool) {
	return (&Vacancy{Own: own, Others: others, Voters: voters}).rank()
}

func TestRank(t *testing.T) {
	gone := func(id string, index uint64, will vacancy.Will) vacancy.Report {
		return vacancy.Report{ID: id, Term: 2, Will: will, Gone: true, LogTerm: 2, LogIndex: index}
	}
	const never = -1
	for name, c := range map[string]struct {
		voters int
		others []vacancy.Report
		want   int
	}{
		"alone":                          {3, nil, never},
		"one of two voters":              {2, nil, never},
		"the other still has its leader": {3, []vacancy.Report{{ID: "c", Term: 2, Will: vacancy.Willing}}, never},
		"the other is of an old release": {3, []vacancy.Report{{ID: "c", Term: 2}}, never},
		"it speaks of an earlier leader": {3, []vacancy.Report{{ID: "c", Term: 1, Gone: true}}, never},
		"the lower ID":                   {3, []vacancy.Report{gone("c", 5, vacancy.Willing)}, 0},
		"the higher ID":                  {3, []vacancy.Report{gone("a", 5, vacancy.Willing)}, 1},
		"the other avoids leading":       {3, []vacancy.Report{gone("a", 5, vacancy.Reluctant)}, 0},
		"the longer log":                 {3, []vacancy.Report{gone("a", 4, vacancy.Willing)}, 0},
		"a log that cannot win":          {3, []vacancy.Report{gone("c", 6, vacancy.Declines)}, never},
		"two of five":                    {5, []vacancy.Report{gone("c", 5, vacancy.Willing), {ID: "d"}}, never},
		"behind a longer log":            {5, []vacancy.Report{gone("c", 5, vacancy.Willing), gone("d", 5, vacancy.Willing), gone("e", 6, vacancy.Willing)}, 1},
		"the longer log may not lead":    {5, []vacancy.Report{gone("c", 5, vacancy.Willing), gone("d", 5, vacancy.Willing), gone("e", 6, vacancy.Declines)}, 0},
		"another election is on its way": {5, []vacancy.Report{gone("c", 5, vacancy.Willing), gone("d", 5, vacancy.Willing), {ID: "e", Term: 3}}, never},
	} {
		if rank, ok := rankOf(gone("b", 5, vacancy.Willing), c.others, c.voters); ok != (c.want != never) || ok && rank != c.want {
			t.Errorf("%s: rank %d, %v; want %d", name, rank, ok, c.want)
		}
		if _, ok := rankOf(gone("b", 5, vacancy.Declines), c.others, c.voters); ok {
			t.Errorf("%s: a member that declines campaigns", name)
		}
	}
}

func TestNoTwoShareArankOf(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		var all []vacancy.Report
		for i := range 4 {
			all = append(all, vacancy.Report{ID: fmt.Sprint(i), Term: 3, Will: vacancy.Declines + vacancy.Will(random.IntN(3)), Gone: random.IntN(5) > 0, LogTerm: random.Uint64N(2), LogIndex: random.Uint64N(2)})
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
