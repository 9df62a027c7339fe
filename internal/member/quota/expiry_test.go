package quota

import (
	"testing"
	"time"
)

// TestRoundOfExpiryIsBounded measures the disk while the round is gathered, as Run does.
func TestRoundOfExpiryIsBounded(t *testing.T) {
	const keyBytes = 4000
	for _, c := range []struct{ free, least, most int64 }{
		{free: 2, least: mib / 2, most: mib},      // half of what is left
		{free: 20, least: 3 * mib, most: 4 * mib}, // with three copies and the margins, that is all
	} {
		var q Quota
		var round int64
		for range 1000 {
			measure(&q.budget, c.free)
			if ok, _ := q.ReserveExpiry(1, keyBytes); ok {
				round += expiryBytes(1, keyBytes)
			}
		}
		if round < c.least || round > c.most {
			t.Errorf("with %d MiB free, the round has %d bytes, want %d to %d", c.free, round, c.least, c.most)
		}
		q.budget.release(q.round.end(), 1)
		if b := &q.budget; b.released != b.reserved || b.deepInProgress != 0 {
			t.Errorf("after the round, %d bytes are reserved and %d are deep, want none", b.reserved-b.released, b.deepInProgress)
		}
	}
}

func TestExpiryHasSpaceSoonUnlessADiskIsFull(t *testing.T) {
	var q Quota
	check := func(what string, bytes uint64, wantOK, wantSoon bool) {
		t.Helper()
		if ok, soon := q.ReserveExpiry(1, bytes/keyCopies); ok != wantOK || soon != wantSoon {
			t.Errorf("%s: ok is %v and soon is %v, want %v and %v", what, ok, soon, wantOK, wantSoon)
		}
		q.budget.release(q.round.end(), 1)
	}
	measure(&q.budget, 40)
	q.budget.recordPeers(7*mib, time.Now())
	check("the first lease", 4*mib, true, false)
	check("before the peers have reported that", 4*mib, false, true)
	check("more than the peers have space for", 8*mib, false, false)
	q.Exceeded.Store(true)
	check("in a full store", 4*mib, false, false)
	q.Exceeded.Store(false)
	q.budget.recordPeers(mib, time.Now())
	check("with a full peer", mib/2, false, false)
}
