package consensus

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// openBallot opens the ballot of a member whose state is at st.
func openBallot(t *testing.T, fs disk.FS, st store.State) *ballot {
	t.Helper()
	l, err := raftlog.Open("log", raftlog.Options{FS: fs})
	if err != nil {
		t.Fatal(err)
	}
	b := &ballot{log: &watchedLog{node: new(Node), Guard: raftlog.NewGuard(l, raftlog.GuardOptions{})}}
	t.Cleanup(func() { b.log.Close() })
	b.log.rebase(st)
	if err := b.load(); err != nil {
		t.Fatal(err)
	}
	return b
}

func wantVote(t *testing.T, b *ballot, candidate string, term uint64, want bool) {
	t.Helper()
	if got := b.cast(candidate, &raft.RequestVoteRequest{Term: term}); got != want {
		t.Errorf("vote for %s in term %d: %v, want %v", candidate, term, got, want)
	}
}

// TestBallot checks the ballot alone, as if raft granted every request.
func TestBallot(t *testing.T) {
	fs := disk.NewMem()
	b := openBallot(t, fs, store.State{})
	wantVote(t, b, "a", 5, true)
	for _, b := range []*ballot{b, openBallot(t, disk.CrashHard(fs), store.State{})} {
		wantVote(t, b, "b", 5, false)
		wantVote(t, b, "a", 5, true)
		wantVote(t, b, "a", 4, false)
		if b.reserve(5, "self") || !b.reserve(6, "self") {
			t.Error("a member may campaign only in a term in which it has not voted")
		}
		wantVote(t, b, "a", 6, false)
		wantVote(t, b, "b", 7, true)
	}
}

// TestBallotAfterUnknownVote checks a term in which only raft has recorded a vote, or half of one.
func TestBallotAfterUnknownVote(t *testing.T) {
	fs := disk.NewMem()
	b := openBallot(t, fs, store.State{})
	wantVote(t, b, "a", 5, true)
	if err := b.log.SetUint64([]byte(keyRaftVoteTerm), 6); err != nil {
		t.Fatal(err)
	}
	b = openBallot(t, disk.CrashHard(fs), store.State{})
	wantVote(t, b, "a", 6, false)
	wantVote(t, b, "b", 6, false)
	wantVote(t, b, "b", 7, true)
}

func TestBallotComparesLogs(t *testing.T) {
	inLog := openBallot(t, disk.NewMem(), store.State{})
	if err := errors.Join(inLog.log.Guard.StoreLog(&raft.Log{Index: 1, Term: 1}), inLog.log.Guard.StoreLog(&raft.Log{Index: 2, Term: 3})); err != nil {
		t.Fatal(err)
	}
	inSnapshot := openBallot(t, disk.NewMem(), store.State{Index: 2, Term: 3})
	for _, b := range []*ballot{inLog, inSnapshot} {
		for i, c := range []struct {
			index, term uint64
			want        bool
		}{{9, 2, false}, {1, 3, false}, {2, 3, true}, {1, 4, true}} {
			if got := b.cast("a", &raft.RequestVoteRequest{Term: uint64(10 + i), LastLogIndex: c.index, LastLogTerm: c.term}); got != c.want {
				t.Errorf("vote for a log that ends with entry %d of term %d: %v", c.index, c.term, got)
			}
		}
	}
}
