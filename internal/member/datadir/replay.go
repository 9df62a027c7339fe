package datadir

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// replayBytes is how much of the log is applied at a time. Pebble keeps a batch that exceeds half a
// memtable on the heap until it is flushed, and several can wait for that.
const replayBytes = 256 << 10

// BootstrapEntry is the type of an entry that marks where a restored state became a new cluster.
// Replaying it calls store.Store.Bootstrap with its data, which is the first configuration.
// Only archives have such entries, and the number is part of their format.
const BootstrapEntry raft.LogType = 240

// Replay applies log entries to a state that belongs to no running member.
type Replay struct {
	state       *store.Store
	until       kv.Revision
	batch       []store.Entry
	bytes       int
	index, term uint64 // of the newest entry
}

// NewReplay returns a Replay that changes nothing after the revision until, unless that is 0.
func NewReplay(state *store.Store, until kv.Revision) *Replay {
	return &Replay{state: state, until: until}
}

// Add adds the next entry. It retains l.Data, so the caller must not reuse it.
func (r *Replay) Add(ctx context.Context, l *raft.Log) error {
	if l.Type == BootstrapEntry {
		return r.bootstrap(ctx, l)
	}
	r.index, r.term = l.Index, l.Term
	if l.Type != raft.LogCommand && l.Type != raft.LogConfiguration { // raft passes only these types to the state machine
		return nil
	}
	e, err := Entry(l)
	if err != nil {
		return err
	}
	r.batch, r.bytes = append(r.batch, e), r.bytes+len(l.Data)
	if r.bytes < replayBytes {
		return nil
	}
	return r.Flush(ctx)
}

func (r *Replay) bootstrap(ctx context.Context, l *raft.Log) error {
	first, err := DecodeConfiguration(l.Data)
	if err == nil {
		err = r.Flush(ctx)
	}
	if err != nil {
		return err
	}
	return r.state.Bootstrap(l.Data, refs(first))
}

// Flush applies all entries that have been added.
func (r *Replay) Flush(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if _, err := r.state.ApplyUntil(r.batch, r.until); err != nil {
		return err
	}
	r.batch, r.bytes = r.batch[:0], 0
	return r.state.Advance(r.index, r.term)
}

// replay applies the entries of log that follow the state s, up to last.
func replay(ctx context.Context, log logReader, s *store.Store, last uint64) error {
	r := NewReplay(s, 0)
	for i := s.State().Index + 1; i <= last; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return err
		}
		if err := r.Add(ctx, &l); err != nil {
			return err
		}
	}
	return r.Flush(ctx)
}
