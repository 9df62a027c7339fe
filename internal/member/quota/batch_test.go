package quota

import (
	"testing"
	"time"
)

func claimBatch(b *budget, needs ...need) (_ []Request, _ Reservation, waits bool) {
	var batch []Request
	for _, n := range needs {
		batch = append(batch, Request{need: n})
	}
	c, retry := b.reserveAll(batch, time.Now(), func() bool { return false })
	return batch, c, retry != nil
}

func TestWaitingBatchHasNoClaim(t *testing.T) {
	var b budget
	measure(&b, 15)
	_, first, _ := claimBatch(&b, deletionOf(3*mib))
	both := []need{deletionOf(2 * mib), deletionOf(4 * mib)}
	_, c, waits := claimBatch(&b, both...)
	if !waits || c.bytes != 0 || b.reserved != 3*mib || b.limit.recent[0] != 3*mib || b.deep != 0 {
		t.Fatalf("the batch waits: %v, with %+v of %+v", waits, c, &b)
	}
	b.release(first, 1)
	measure(&b, 15)
	if _, c, waits := claimBatch(&b, both...); waits || c.bytes != 6*mib {
		t.Errorf("the batch waits: %v, with %+v", waits, c)
	}
}

func TestBatchLosesOnlyWhatCannotFit(t *testing.T) {
	var b budget
	measure(&b, 18)
	batch, c, waits := claimBatch(&b, needOf(mib, false), needOf(9*mib, false), deletionOf(20*mib), need{}, deletionOf(mib))
	for i, want := range []error{nil, errNoSpaceToWrite, errNoSpaceToDelete, nil, nil} {
		if batch[i].refused != want {
			t.Errorf("operation %d: %v, want %v", i, batch[i].refused, want)
		}
	}
	if waits || c.bytes != 2*mib {
		t.Errorf("the batch waits: %v, with %+v", waits, c)
	}
}
