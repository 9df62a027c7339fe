package replkv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/turn"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/feed"
	"github.com/replkv/replkv/internal/upkeep/repair"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// fsm implements raft's state machine and, in snapshot.go, its snapshot store. raft calls the
// methods in this file on a single goroutine.
//
// ApplyBatch never returns an error, because raft would panic or skip the entry. If applying fails,
// the fail method stops the member and ends raft's goroutine. But after damage, the entries only stay in
// the log, and the repair applies them.
type fsm struct {
	ctx    context.Context // of the store
	cfg    *Config
	dir    *datadir.Dir
	node   *consensus.Node // set before raft starts
	events *events
	counts *counts

	diskFull   func() bool // reports whether this member's disk is nearly full
	published  func()      // called after each change to the state
	configured func()      // called after each membership change

	logBytes atomic.Int64  // size of the log entries applied since the last snapshot
	wake     chan struct{} // receives a value when a snapshot is due; capacity 1
	feeds    feed.Feeds    // followers that are receiving the state
	rate     feed.Rate     // shared by all feeds

	applying   turn.Lock // held while entries are applied or the state is replaced
	handed     atomic.Uint64
	generation atomic.Pointer[generation]

	mu       sync.Mutex // protects the fields below
	incoming *store.Incoming
	received int64 // size of incoming so far
	serial   int
}

// generation is the time between two replacements of the state.
type generation struct {
	number uint64
	ended  chan struct{}
}

var (
	_ repair.FSM         = (*fsm)(nil)
	_ raft.BatchingFSM   = (*fsm)(nil)
	_ raft.SnapshotStore = (*fsm)(nil)
	_ raft.FSMSnapshot   = (*fsm)(nil)
)

// Apply is never called, because raft prefers ApplyBatch.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries. The result of each command is a store.Result.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	f.node.Committed(logs[len(logs)-1])
	entries := make([]store.Entry, len(logs))
	bytes, configured := 0, false
	for i, l := range logs {
		e, err := datadir.Entry(l)
		if err != nil {
			f.fail(err)
		}
		entries[i] = e
		configured = configured || e.Kind == store.Configuration
		bytes += len(l.Data)
	}
	f.applying.Lock()
	defer f.applying.Unlock()
	f.handed.Store(max(f.handed.Load(), logs[len(logs)-1].Index))
	watch := consensus.WatchApply(f.cfg.WriteDeadline, f.dir.State.Progress, func() {
		f.dir.Log.Fail(fmt.Errorf("%w: applying %d entries took longer than %v", raftlog.ErrStalled, len(entries), f.cfg.WriteDeadline))
	})
	defer watch.Stop()
	began := time.Now()
	err := f.cfg.failpoint("apply")
	var results []store.Result
	if err == nil {
		results, err = f.dir.State.Apply(entries)
	}
	if err != nil && f.dir.State.Refusal() != nil && f.dir.State.Err() == nil && (f.dir.HasPeers() || f.dir.Frozen() != nil) {
		return make([]any, len(logs))
	}
	if err != nil {
		f.fail(err)
	}
	f.counts.applyLatency.since(began)
	out := make([]any, len(results))
	for i := range results {
		out[i] = results[i]
	}
	f.counts.appliedBytes.Add(uint64(bytes))
	f.published()
	f.counts.applied.Add(uint64(len(logs)))
	f.grown(bytes)
	if configured {
		f.configured()
	}
	return out
}

func (f *fsm) fail(err error) {
	f.dir.Log.Fail(err)
	runtime.Goexit()
}

// Restore installs the snapshot that the sink has received and verified.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	f.mu.Lock()
	in, bytes := f.incoming, f.received
	f.incoming = nil
	f.mu.Unlock()
	if in == nil {
		return errNoIncoming
	}
	if err := f.cfg.failpoint("snapshot-install"); err != nil {
		return errors.Join(err, in.Discard())
	}
	began := time.Now()
	f.applying.Lock()
	defer f.applying.Unlock()
	if err := f.dir.Replace(func() error { return f.dir.State.Install(in) }); err != nil {
		// The state has not changed, unless the store has reported a failure.
		return errors.Join(err, in.Discard())
	}
	f.counts.snapshotsInstalled.Add(1)
	st := f.dir.State.State()
	f.cfg.Logger.Info("snapshot installed", "index", st.Index)
	f.events.snapshot(f.cfg.Events.SnapshotInstalled, SnapshotEvent{Index: st.Index, Bytes: bytes, Duration: time.Since(began)})
	f.Replaced()
	return nil
}

// Handed implements repair.FSM.
func (f *fsm) Handed() uint64 { return f.handed.Load() }

// skipped returns the index up to which entries do not wait to be applied, because the state is refused, or 0.
func (f *fsm) skipped() uint64 {
	if f.dir.State.Refusal() == nil {
		return 0
	}
	return f.Handed()
}

// Generation implements repair.FSM.
func (f *fsm) Generation() uint64 { return f.generation.Load().number }

// Exclusively implements repair.FSM.
func (f *fsm) Exclusively(generation uint64, fn func() error) error {
	f.applying.Lock()
	defer f.applying.Unlock()
	if f.Generation() != generation {
		return repair.ErrReplaced
	}
	return fn()
}

// Replaced implements repair.FSM.
func (f *fsm) Replaced() {
	f.node.Rebase(f.dir.State.State())
	f.configured()
	f.published()
	close(f.generation.Swap(&generation{f.Generation() + 1, make(chan struct{})}).ended)
}

// published wakes everything that is waiting for changes to the applied state.
func (db *DB) published() {
	if db.uploader != nil {
		db.uploader.Applied(db.state.State(), int64(db.counts.appliedBytes.Load()))
	}
	db.group.Applied()
	db.leases.Update()
	db.node.Applied(db.state.State())
	db.watches.Published()
}

// configured puts a new membership into effect.
func (db *DB) configured() {
	table, err := db.group.Configured()
	if err != nil {
		return // cannot happen: raft has already decoded the same bytes
	}
	db.log.Info("members changed", "index", table.Index, "table", table.Members)
	db.events.membership(table)
}
