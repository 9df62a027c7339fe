package consensus

import (
	"testing"
	"time"
)

// TestFormerLeaderCampaignsFirst checks that a leader that failed long ago does not wait as long as the one that
// has just failed, which would otherwise be elected again because it has the longest log.
func TestFormerLeaderCampaignsFirst(t *testing.T) {
	d := &distrust{node: &Node{cfg: Config{ElectionTimeout: time.Second}}, replaced: map[string]replacement{}}
	d.replace("a", 1)
	d.replace("b", 2)
	if a, b := d.replaced["a"].delay(), d.replaced["b"].delay(); a != campaignDelay || b != campaignDelay {
		t.Errorf("two leaders that failed in a row wait for %d and %d timeouts", a, b)
	}
	d.lasts(nil, time.Now().Add(-d.timeouts(trustAfter)))
	d.replace("b", 4)
	if a, b := d.replaced["a"].delay(), d.replaced["b"].delay(); a == 0 || a+2 > b {
		t.Errorf("the former leader waits for %d timeouts, and the latest one for %d", a, b)
	}
}
