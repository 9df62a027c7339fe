package quota

import (
	"testing"
	"time"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store/disk"
)

func TestDeletionSpace(t *testing.T) {
	for _, c := range []struct {
		free, reserve int64
		want          uint64
	}{{1024, 512, 0}, {1000, 512, 436 * mib}, {128, 64, 0}, {60, 16, 28 * mib}, {14, 16, 5 * mib}, {35, 512, 2208 << 10}, {3, 16, 160 << 10}, {0, 16, noSpace}} {
		if got := deletionSpace(datadir.Supply{Limit: disk.Limit{Free: c.free * mib, Total: 1 << 40}, Reserve: c.reserve * mib}); got != c.want {
			t.Errorf("deletionSpace with %d MiB free and %d MiB reserved = %d, want %d", c.free, c.reserve, got, c.want)
		}
	}
}

func TestLeastSpace(t *testing.T) {
	lasting := func(reported []uint64) (reports []report) {
		for _, freeBytes := range reported {
			r := report{freeBytes: freeBytes}
			if freeBytes < uselessSpace {
				r.at = r.useful.Add(recoversWithin)
			}
			reports = append(reports, r)
		}
		return reports
	}
	if got := minFree([]report{{freeBytes: 50 * mib}, {freeBytes: 50 * mib}, {freeBytes: 20 << 10}}, 0, false); got != 20<<10 {
		t.Errorf("a minority has only just run out of space, and the limit is %d", got)
	}
	for name, c := range map[string]struct {
		reported     []uint64
		leaderIsFull bool
		want         uint64
	}{
		"all have plenty":              {[]uint64{0, 0, 0}, false, 0},
		"a minority is low":            {[]uint64{0, 0, 50 * mib}, false, 0},
		"the leader is full":           {[]uint64{50 * mib, 0, 0}, true, 50 * mib},
		"a majority is low":            {[]uint64{0, 90 * mib, 50 * mib}, false, 50 * mib},
		"a minority has no space":      {[]uint64{90 * mib, 70 * mib, noSpace}, true, 70 * mib},
		"only the leader has no space": {[]uint64{noSpace, 0, 0}, true, 0},
		"a majority has no space":      {[]uint64{0, noSpace, noSpace}, false, noSpace},
		"a minority has almost none":   {[]uint64{50 * mib, 50 * mib, 20 << 10}, false, 50 * mib},
		"a majority has almost none":   {[]uint64{50 * mib, 30 << 10, 20 << 10}, false, 30 << 10},
		"the configuration is unknown": {nil, true, 0},
	} {
		if got := minFree(lasting(c.reported), 0, c.leaderIsFull); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
	for _, freeBytes := range []uint64{0, noSpace, 50 * mib} {
		if got := minFree(lasting([]uint64{0, 0, freeBytes}), 1, false); got != freeBytes {
			t.Errorf("with an absent voter, the other follower reports %d, and the limit is %d", freeBytes, got)
		}
	}
}

func TestPeersLimitDiskOfUnknownSize(t *testing.T) {
	var b budget
	b.recordPeers(5*mib, time.Now())
	for _, deletes := range []bool{false, true} {
		if ok, _ := b.reserveLocked(new(Reservation), needOf(mib, deletes)); !ok {
			t.Errorf("refused; deletes: %v", deletes)
		}
	}
	if b.recordPeers(0, time.Now().Add(2*measureEvery)); b.limit.active.Load() {
		t.Error("the limit outlasts the leader's word that all have space")
	}
}

func TestDeletionsRespectFullestMember(t *testing.T) {
	var b budget
	now := time.Now()
	want := func(bytes int64, deletes, fits, waits bool) {
		t.Helper()
		var c Reservation
		measure(&b, 60)
		if ok, retry := b.reserveLocked(&c, needOf(bytes*mib, deletes)); ok != fits || (retry != nil) != waits {
			t.Fatalf("%d MiB fit: %v, wait: %v", bytes, ok, retry != nil)
		}
		b.release(c, 1)
	}
	pass := func(seconds int) {
		for range seconds {
			now = now.Add(measureEvery)
			b.agePeers(now)
		}
	}
	for range 100 { // a steady stream of deletions is never refused
		b.recordPeers(5*mib, now)
		want(6, true, false, false)
		want(6, false, true, false)
		want(3, true, true, false)
		want(3, true, false, true)
		pass(2)
	}
	pass(1)
	want(20, true, true, false)
}

func TestPeersLimitEveryDeletion(t *testing.T) {
	var b budget
	now := time.Now()
	pass := func() {
		for range 2 {
			now = now.Add(measureEvery)
			b.agePeers(now)
			b.recordPeers(5*mib, now)
		}
	}
	pass()
	mixed := need{bytes: 7 * mib, deleted: 6 * mib, grows: true}
	fits, _ := b.reserveLocked(new(Reservation), mixed)
	if beyond, _ := b.reserveBeyondLocked(new(Reservation), mixed); fits || beyond || !b.peersRefuseLocked(new(Reservation), mixed, now) {
		t.Error("a deletion passes together with a write")
	}

	var batch Reservation
	if ok, _ := b.reserveLocked(&batch, deletionOf(4*mib)); !ok {
		t.Fatal("the first deletion of a batch is refused")
	}
	if other := deletionOf(4 * mib); b.peersRefuseLocked(new(Reservation), other, now) || !b.peersRefuseLocked(&Reservation{waits: now}, other, now.Add(wordLasts)) {
		t.Error("another deletion should wait, but not for ever")
	}
	pass()
	if ok, retry := b.reserveLocked(&batch, deletionOf(4*mib)); ok || retry != nil {
		t.Errorf("a batch that has not been sent grows beyond the space: %v, waits: %v", ok, retry != nil)
	}
}
