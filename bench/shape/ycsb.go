package shape

import (
	"context"
	"math"
	"math/rand/v2"

	"github.com/replkv/replkv/bench/load"
)

// ycsb runs three of YCSB's core workloads. A sets half of the time, B 5% of the time, and F
// updates half of the time. The other calls are Gets. A few keys get most of the calls.
func ycsb(r *run) {
	r.fill(r.keys, uuid)
	rank := zipfian(r.keys)
	for _, name := range r.selected("A", "B", "F") {
		writes := map[string]int{"A": 50, "B": 5, "F": 50}[name]
		for _, c := range r.crowds() {
			what := name + " " + c.label
			r.report(what, r.loop(what, c.callers, func(ctx context.Context, me *load.Caller) error {
				switch s, i := c.at(me.Index), rank(me.Rand); {
				case me.Rand.IntN(100) >= writes:
					return r.get(ctx, s, i)
				case name == "F":
					return s.Update(ctx, uuid(i), func([]byte) []byte { return r.data.Value(me.Rand) })
				default:
					return r.set(ctx, s, i, me.Rand)
				}
			}))
		}
	}
}

// zipfian returns YCSB's generator of ranks below n, with the constant 0.99.
func zipfian(n int) func(*rand.Rand) int {
	const theta = 0.99
	zeta, zeta2 := 0.0, 1+math.Pow(0.5, theta)
	for i := range n {
		zeta += math.Pow(float64(i+1), -theta)
	}
	eta := (1 - math.Pow(2/float64(n), 1-theta)) / (1 - zeta2/zeta)
	return func(rng *rand.Rand) int {
		switch u := rng.Float64(); {
		case u*zeta < 1:
			return 0
		case u*zeta < zeta2:
			return 1
		default:
			return min(n-1, int(float64(n)*math.Pow(eta*u-eta+1, 1/(1-theta))))
		}
	}
}
