package replkv

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// TestFeedKeepsItsEntry checks that snapshots taken while a follower is receiving the state do not
// remove the log entry at the index of that state. raft needs that entry's term in order to send
// the next entry.
func TestFeedKeepsItsEntry(t *testing.T) {
	db, err := Open(Config{Dir: t.TempDir(), TrailingLogBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	write := func() {
		for range 200 { // more than raft's TrailingLogs
			if _, err := db.Set(t.Context(), "k", nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	write()
	m, feed, err := db.fsm.Open(liveID)
	if err != nil {
		t.Fatal(err)
	}
	defer feed.Close()
	write()
	if err := db.fsm.take(); err != nil {
		t.Fatal(err)
	}
	if first, err := db.dir.Log.FirstIndex(); err != nil || first != m.Index {
		t.Errorf("the log begins at %d, %v; want %d", first, err, m.Index)
	}
}

// TestLogStore checks that a LogStore provided by the application is opened in a directory of its
// own, used, and closed.
func TestLogStore(t *testing.T) {
	dir := t.TempDir()
	var opened string
	var log *raftlog.Log
	cfg := Config{Dir: dir, LogStore: func(dir string) (LogStore, error) {
		var err error
		opened = dir
		log, err = raftlog.Open(dir, raftlog.Options{})
		return log, err
	}}
	for round := range 2 {
		db, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if rev, err := db.Set(t.Context(), "k", nil); err != nil || rev != Revision(2+round) {
			t.Fatalf("revision %d, %v", rev, err)
		}
		if last, err := log.LastIndex(); err != nil || last < 3 {
			t.Errorf("the log's last index is %d, %v", last, err)
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := log.LastIndex(); err == nil {
			t.Error("the log was not closed")
		}
	}
	if opened != filepath.Join(dir, "log") {
		t.Errorf("the log was opened in %s", opened)
	}
}

// TestCovers checks that a snapshot is refused as already covered only if everything in it has been
// applied or is in the log without a gap. After such a refusal, the sender assumes that this member
// has all of it, so an entry with a different term at the snapshot's index does not count.
func TestCovers(t *testing.T) {
	dir := t.TempDir()
	st, err := store.Open(filepath.Join(dir, "state"), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	const applied = 5
	for i := range uint64(applied) {
		if _, err := st.Apply([]store.Entry{{Index: i + 1, Term: 1, Kind: store.Configuration}}); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		from, to    uint64 // the log contains these entries, all in term 2; 0 means an empty log
		index, term uint64 // index and term of the snapshot
		want        bool
	}{
		"applied":                       {from: 1, to: 9, index: 5, term: 1, want: true},
		"applied, and truncated":        {index: 4, term: 1, want: true},
		"in the log":                    {from: 4, to: 9, index: 8, term: 2, want: true},
		"in a log right behind":         {from: 6, to: 9, index: 8, term: 2, want: true},
		"the log's last":                {from: 1, to: 8, index: 8, term: 2, want: true},
		"in the log, of a newer leader": {from: 4, to: 9, index: 8, term: 3},
		"in the log, of an older one":   {from: 4, to: 9, index: 8, term: 1},
		"behind a gap":                  {from: 7, to: 9, index: 8, term: 2},
		"behind the log":                {from: 4, to: 7, index: 8, term: 2},
		"in no log":                     {index: 8, term: 2},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := raftlog.Open(t.TempDir(), raftlog.Options{})
			if err != nil {
				t.Fatal(err)
			}
			g := raftlog.NewGuard(l, raftlog.GuardOptions{})
			defer g.Close()
			for i := c.from; i > 0 && i <= c.to; i++ {
				if err := g.StoreLog(&raft.Log{Index: i, Term: 2}); err != nil {
					t.Fatal(err)
				}
			}
			f := &fsm{dir: &datadir.Dir{State: st, Log: g}}
			if got := f.covers(c.index, c.term); got != c.want {
				t.Errorf("covers(%d, %d) = %v", c.index, c.term, got)
			}
		})
	}
}
