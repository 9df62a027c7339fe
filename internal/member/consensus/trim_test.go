package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestSkipTrimmed(t *testing.T) {
	for _, c := range []struct {
		first, prev, prevTerm uint64
		entries               int
	}{{0, 10, 1, 3}, {10, 10, 1, 3}, {11, 11, 2, 2}, {13, 13, 4, 0}, {14, 10, 1, 3}} {
		req := raft.AppendEntriesRequest{PrevLogEntry: 10, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 11, Term: 2}, {Index: 12, Term: 3}, {Index: 13, Term: 4}}}
		if skipTrimmed(&req, c.first); req.PrevLogEntry != c.prev || req.PrevLogTerm != c.prevTerm || len(req.Entries) != c.entries {
			t.Errorf("request after skipTrimmed(%d) = %+v, want PrevLogEntry %d, PrevLogTerm %d and %d entries",
				c.first, req, c.prev, c.prevTerm, c.entries)
		}
	}
}
