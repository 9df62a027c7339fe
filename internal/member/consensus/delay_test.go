package consensus

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowCommitsHaveNoGaps has two followers with slow disks take turns. Some commits then follow
// each other quickly, although every entry takes long.
func TestSlowCommitsHaveNoGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sample = time.Second / 4
		c := commitLatency{limit: time.Second}
		var commit uint64
		followers := []struct{ syncSamples, writing uint64 }{{16, 0}, {18, 0}}
		for last := uint64(1); last < 400; last++ { // one entry per sample
			for i := range followers {
				if f := &followers[i]; last%f.syncSamples == 0 {
					commit, f.writing = max(commit, f.writing), last
				}
			}
			if slow := c.slow(true, commit, last); slow != (last > 5) || len(c.waiting) > 6 {
				t.Fatalf("after %d samples: slow is %v, and %d samples are kept", last, slow, len(c.waiting))
			}
			<-time.After(sample)
		}
		<-time.After(2 * time.Second)
		if c.slow(true, 400, 400) {
			t.Error("commits still count as slow after all entries have been committed")
		}
	})
}

// TestCommitOfOldEntryHidesNoOther checks that an entry counts from its own arrival, not from the
// commit of the one before.
func TestCommitOfOldEntryHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := commitLatency{limit: time.Second}
		// Entry 1 is committed in sample 16, entry 2 in sample 20, and entry 3 never.
		for sample := range uint64(40) {
			commit, last := min(sample/16, 1)+min(sample/20, 1), 1+min(sample, 1)+min(sample/17, 1)
			if slow := c.slow(true, commit, last); slow != (sample > 4) {
				t.Fatalf("sample %d: slow is %v", sample, slow)
			}
			<-time.After(time.Second / 4)
		}
	})
}
