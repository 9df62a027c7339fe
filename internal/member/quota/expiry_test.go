package quota

import "testing"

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
			if q.ReserveExpiry(1, keyBytes) {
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
