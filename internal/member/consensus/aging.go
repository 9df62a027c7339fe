package consensus

import (
	"sync"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store"
)

// This file lets idle sessions give way to new clients while the replicated time stands still. It
// does so after any leader's clock was ahead, until this leader's clock has caught up.
//
// Apply then evicts a session only once it has been idle for 100,000 entries. A quiet store gets
// too few of those, so the leader adds empty ones. Moving the replicated time would be cheaper, but
// TTLs, HistoryAge and restores depend on it.

// entriesPerSession lets a session age enough while half of the table is replaced. Sessions that
// have been in use for long may keep the other half.
const entriesPerSession = command.SessionAtWorkEntries / (store.MaxSessions / 2)

// ageSessions proposes the empty entries for the sessions that the batches open. It does not wait
// for their results.
func (n *Node) ageSessions(batches []*queuedBatch) {
	if int64(n.cfg.State.State().TimeMillis) <= n.cfg.Now().UnixMilli()+maxSkew {
		return
	}
	var openings int
	n.entries.mu.Lock()
	for _, b := range batches {
		if opensForClient(b.draft.Head) {
			openings++
		}
	}
	n.entries.mu.Unlock()
	if openings == 0 {
		return
	}
	empty := command.AppendEnvelope(nil, n.envelope())
	limit := time.Now().Add(EnqueueTimeout)
	var proposers sync.WaitGroup
	for range entriesPerSession { // raft writes entries together only if they are waiting
		proposers.Go(func() {
			for i := 0; i < openings && time.Now().Before(limit); i++ {
				n.Raft().Apply(empty, EnqueueTimeout)
			}
		})
	}
	proposers.Wait()
}

func opensForClient(raw []byte) (opens bool) {
	b, err := command.DecodeBatch(raw)
	if err != nil || b.Session != command.NoSession || b.Len() != 1 {
		return false
	}
	err = b.Ops(func(_ int, op *command.Op) error {
		opens = op.Kind == command.OpenSession && len(op.Member) == 0
		return nil
	})
	return opens && err == nil
}
