package index

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// numbers returns n numbers. Each is the sum of least and a random number of the given bit length.
func numbers(n int, least uint64, bits int) []uint64 {
	rng := rand.New(rand.NewPCG(least, uint64(bits)))
	list := make([]uint64, n)
	for i := range list {
		list[i] = least + rng.Uint64()>>(64-bits)
	}
	return list
}

func TestRadixSort(t *testing.T) {
	sweep.Heavy(t)
	for _, n := range []int{0, 1, digits - 1, digits, 3 * digits} {
		for bits := range 65 {
			for _, least := range []uint64{0, 1<<33 - 5, math.MaxUint64 << bits} {
				got := numbers(n, least, bits)
				want := slices.Sorted(slices.Values(got))
				if radixSort(got); !slices.Equal(got, want) {
					t.Fatalf("%d numbers of %d bits from %d on are not sorted", n, bits, least)
				}
			}
		}
	}
}

// BenchmarkSort sorts a list like that of a segment in package store.
func BenchmarkSort(b *testing.B) {
	unsorted := numbers(64<<10, 1<<33, 20)
	for name, sort := range map[string]func([]uint64){"radix": radixSort, "slices": slices.Sort[[]uint64]} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				sort(slices.Clone(unsorted))
			}
		})
	}
}
