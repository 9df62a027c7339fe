package quota

import (
	"testing"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store/disk"
)

const mib = 1 << 20

func measure(b *budget, free int64) {
	b.measured(datadir.Supply{Limit: disk.Limit{Free: free * mib, Total: 64 * mib}, Reserve: 16 * mib}, b.releasedSoFar(), 0)
}

func TestWhatFits(t *testing.T) {
	for _, c := range []struct {
		free, bytes   int64
		deletes, want bool
	}{{16, 4, false, true}, {16, 5, false, false}, {15, 1, false, false}, {15, 3, true, true}, {15, 7, true, true}, {15, 8, true, false},
		{3, 1, true, true}, {2, 1, true, false}} {
		var b budget
		measure(&b, c.free)
		if ok, retry := b.reserveLocked(new(Reservation), needOf(c.bytes*mib, c.deletes)); ok != c.want || retry != nil {
			t.Errorf("%+v: %v, retry: %v", c, ok, retry != nil)
		}
	}
}

// TestClaimCountsUntilMeasured checks that a write is neither missed nor refused because of an
// estimate.
func TestClaimCountsUntilMeasured(t *testing.T) {
	var b budget
	var first Reservation
	measure(&b, 18)
	b.reserveLocked(&first, needOf(3*mib, false))
	for _, step := range []func(){func() {}, func() { measure(&b, 18) }, func() { b.release(first, 2) }} {
		step()
		if ok, retry := b.reserveLocked(new(Reservation), needOf(mib, false)); ok || retry == nil {
			t.Fatalf("the second write does not wait: %v", ok)
		}
	}
	measure(&b, 17)
	if ok, _ := b.reserveLocked(new(Reservation), needOf(mib, false)); !ok {
		t.Error("the second write is refused")
	}
}

func TestDeletionsWaitForCompaction(t *testing.T) {
	var b budget
	deletes := func(free int64) bool {
		var c Reservation
		measure(&b, free)
		ok, _ := b.reserveLocked(&c, needOf(2*mib, true))
		b.release(c, 7)
		return ok
	}
	if !deletes(10) || !deletes(8) || deletes(6) {
		t.Fatal("deletions do not take half of the free space")
	}
	if b.reclaimed(6); deletes(6) {
		t.Error("they go on before they have been compacted")
	}
	if b.reclaimed(7); !deletes(6) {
		t.Error("they do not go on after they have been compacted")
	}
}

func TestDeletionsInProgressTakeOnlyOneHalf(t *testing.T) {
	for name, meanwhile := range map[string]func(*budget){
		"a measurement": func(b *budget) { measure(b, 20) },
		"the collector": func(b *budget) { b.reclaimed(1) },
	} {
		var b budget
		measure(&b, 20)
		for range 20 {
			b.reserveLocked(new(Reservation), deletionOf(mib))
			meanwhile(&b)
		}
		// That is 8 MiB up to the end of the reserve's first quarter, and almost half of the other 12.
		if b.reserved != 13*mib {
			t.Errorf("beside %s, deletions have reserved %d of 20 MiB, want 13", name, b.reserved/mib)
		}
	}
}

// needOf returns the need of an operation that only deletes, or only writes.
func needOf(bytes int64, deletes bool) need {
	if deletes {
		return deletionOf(bytes)
	}
	return need{bytes: bytes, grows: true}
}
