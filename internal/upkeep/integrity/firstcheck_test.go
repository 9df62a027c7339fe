package integrity

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
)

func TestTrialOutwaitsOnlyALastingSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stalled, due = condition.FirstCheckStalled, condition.FirstCheckDue
		var tr firstCheck
		looks := []condition.FirstCheck{stalled, stalled, stalled, due, stalled, stalled, stalled, stalled}
		for second, look := range looks {
			tr.asked = time.Now()
			if compares := tr.advance(1, look, time.Second); compares != (look == due) || tr.over != (second == len(looks)-1) {
				t.Fatalf("after %d s: compares: %v, over: %v", second, compares, tr.over)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestTrialBelongsToOneState(t *testing.T) {
	tr := firstCheck{asked: time.Now()}
	if tr.end(1); !tr.of(1).over || tr.of(2).over {
		t.Error("a result must count for its state, and not for the next")
	}
	tr.end(1)
	if tr.advance(1, condition.FirstCheckDone, time.Hour); tr.over {
		t.Error("a late result for the replaced state counts")
	}
}
