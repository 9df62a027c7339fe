package lifecycle

import (
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	ms     = time.Millisecond
	second = time.Second
	minute = time.Minute
	day    = 24 * time.Hour
)

// dice makes seeded choices. It is safe for concurrent use.
type dice struct {
	mu  sync.Mutex // protects the field below
	rng *rand.Rand
}

func newDice(seed uint64) *dice { return &dice{rng: rand.New(rand.NewPCG(seed, 0))} }

// Uint64 implements rand.Source.
func (d *dice) Uint64() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.Uint64()
}

func (d *dice) fork() *dice { return newDice(d.Uint64()) }

func (d *dice) intN(n int) int { return rand.New(d).IntN(n) }

func (d *dice) percent(p int) bool { return d.intN(100) < p }

// spread returns a number from least to most. Each order of magnitude is equally likely, so that narrow windows are hit
// as often as wide ones.
func spread[T int | time.Duration](d *dice, least, most T) T {
	return T(float64(least) * math.Pow(float64(most+1)/float64(least), rand.New(d).Float64()))
}

func pick[T any](d *dice, of ...T) T { return of[d.intN(len(of))] }

func shuffled[T any](d *dice, all []T) (mixed []T) {
	for _, i := range rand.New(d).Perm(len(all)) {
		mixed = append(mixed, all[i])
	}
	return mixed
}
