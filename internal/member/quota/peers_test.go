package quota

import (
	"testing"
	"time"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store/disk"
)

func TestDeletionRoom(t *testing.T) {
	for _, c := range []struct {
		free, reserve int64
		want          uint64
	}{{1024, 512, 0}, {1000, 512, 436 * mib}, {128, 64, 0}, {60, 16, 28 * mib}, {14, 16, 5 * mib}, {35, 512, 2 * mib}, {3, 16, 1}} {
		if got := deletionRoom(datadir.Supply{Limit: disk.Limit{Free: c.free * mib, Total: 1 << 40}, Reserve: c.reserve * mib}); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestDeletionsRespectFullestMember(t *testing.T) {
	var b budget
	now := time.Now()
	want := func(bytes int64, deletes, fits, waits bool) {
		t.Helper()
		var c Claim
		measure(&b, 60)
		if ok, retry := b.claim(&c, bytes*mib, deletes); ok != fits || (retry != nil) != waits {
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
		b.hearPeers(5*mib, now)
		want(6, true, false, false)
		want(6, false, true, false)
		want(3, true, true, false)
		want(3, true, false, true)
		pass(2)
	}
	pass(1)
	want(20, true, true, false)
}
