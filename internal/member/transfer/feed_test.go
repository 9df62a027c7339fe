package transfer

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/raftlog"
)

// TestFeeds checks that the log after a snapshot is retained until the follower has caught up, and
// that the pinned position advances with the follower.
func TestFeeds(t *testing.T) {
	l, err := raftlog.Open(t.TempDir(), raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	g := raftlog.NewGuard(l, raftlog.GuardOptions{TrailingBytes: -1})
	defer g.Close()
	for i := range uint64(100) {
		if err := g.StoreLog(&raft.Log{Index: i + 1, Term: 1}); err != nil {
			t.Fatal(err)
		}
	}
	first := func(want uint64) {
		t.Helper()
		if err := g.DeleteRange(1, 90); err != nil { // as raft does when it compacts its log
			t.Fatal(err)
		}
		if got, err := g.FirstIndex(); err != nil || got != want {
			t.Fatalf("the log begins at %d, %v; want %d", got, err, want)
		}
	}
	f := Feeds{Commit: func() uint64 { return 80 }}
	pin, held := g.Pin(21)
	if !held {
		t.Fatal("the log is not pinned")
	}
	f.Begin("b", &Reader{Pin: pin})
	f.Matched("c", 99) // another follower
	first(21)
	f.Matched("b", 40)
	first(40)
	f.Matched("b", 80)
	if pin.Held() || len(f.pins) != 0 {
		t.Error("the log is still pinned after the follower has caught up")
	}
	first(91)
}
