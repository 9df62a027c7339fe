// Package sweep selects which tests run, and how much of each. By default, a test tries a sample of
// its cases, with fixed seeds. With REPLKV_EXHAUSTIVE=1, it tries all of them, with fresh seeds.
package sweep

import (
	"math/rand/v2"
	"os"
)

// Exhaustive reports whether REPLKV_EXHAUSTIVE is set.
func Exhaustive() bool { return os.Getenv("REPLKV_EXHAUSTIVE") != "" }

// Size returns all in an exhaustive run, and sample otherwise.
func Size[T any](sample, all T) T {
	if Exhaustive() {
		return all
	}
	return sample
}

// Tries reports whether to try case i of a sweep whose sample is every nth case.
func Tries(i, n int) bool { return i%Size(n, 1) == 0 }

// Seed returns a fresh seed in an exhaustive run, and 0 otherwise. The test must print it if it
// fails.
func Seed() uint64 { return Size(0, rand.Uint64N(1<<32)) }
