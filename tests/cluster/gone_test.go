package cluster_test

import (
	"fmt"
	"testing"
	"time"
)

// The leader ends again and again, and is back after a moment or after the election.
func TestEndedLeaderIsReplacedAtOnce(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{3, 5} {
		for _, soon := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d voters, back soon: %v", voters, soon), func(t *testing.T) {
				withSpaced(t, voters, 2*time.Millisecond, func(t *testing.T, c *spaced) {
					var took []time.Duration
					for range 5 {
						leader := c.Leader()
						other, written := c.DB((leader+1)%voters), make(chan time.Duration)
						go func() { written <- c.timed(func() (any, error) { return other.Set(t.Context(), "k", nil) }) }()
						if c.in.Crash(leader); !soon {
							time.Sleep(time.Second)
						}
						if err := c.in.Open(leader); err != nil {
							t.Fatal(err)
						}
						took = append(took, <-written)
						if e := other.Status().LastElection; e.Planned {
							t.Errorf("the election counts as planned: %+v", e)
						}
						time.Sleep(3 * time.Second)
					}
					if t.Log(took); percentile(took, 50) > 100*time.Millisecond {
						t.Error("the median time without writes is too long")
					}
				})
			})
		}
	}
}

func TestWorkingLeaderOutlastsBrokenConnections(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		voters  int
		refused []int
	}{
		"all are reset":           {3, nil},
		"one of three is refused": {3, []int{1}},
		"two of five are refused": {5, []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			withSpaced(t, test.voters, 2*time.Millisecond, func(t *testing.T, c *spaced) {
				term := c.DB(0).Status().Term
				c.refused.Store(&test.refused)
				for range 3 {
					for i := 1; i < test.voters; i++ {
						c.in.Net.Drop("m0", c.in.At(i).Host())
					}
					time.Sleep(2 * time.Second)
				}
				c.refused.Store(nil)
				for i := range test.voters { // a deposed leader keeps its term while its successor cannot reach it
					if c.DB(i).Status().Term != term {
						t.Fatal("a working leader was deposed")
					}
				}
			})
		})
	}
}
