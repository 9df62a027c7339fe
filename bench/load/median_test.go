package load

import (
	"slices"
	"testing"
)

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		in   []float64
		want float64
	}{{nil, 0}, {[]float64{3}, 3}, {[]float64{9, 1}, 5}, {[]float64{9, 1, 2}, 2}, {[]float64{4, 1, 2, 3}, 2.5}} {
		before := slices.Clone(c.in)
		if got := Median(c.in); got != c.want || !slices.Equal(before, c.in) {
			t.Errorf("median of %v is %v", c.in, got)
		}
	}
}
