package integrity

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestInterruptedComparisonIsRepeatedSoon checks the pauses. A copy has no vote until its
// comparison passes, so the first ones must be short.
func TestInterruptedComparisonIsRepeatedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r repeats
		var begun []int
		for second := range 2000 {
			if r.begin(1, time.Second) {
				begun = append(begun, second)
			}
			<-time.After(time.Second)
		}
		if want := []int{0, 10, 30, 70, 150, 310, 630, 1230, 1830}; !slices.Equal(begun, want) {
			t.Errorf("comparisons began after %v seconds, want %v", begun, want)
		}
		if !r.begin(2, time.Second) {
			t.Error("another state is not compared at once")
		}
	})
}
