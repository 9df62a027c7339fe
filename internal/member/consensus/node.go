// Package consensus commits batches and confirms reads on any member, forwarding them to the leader
// if necessary. docs/internals/dependencies.md lists the workarounds for hashicorp/raft here and elsewhere.
package consensus

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/flight"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/leasetable"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/transport"
)

// Config configures a Node.
type Config struct {
	ID                                                 string
	Alone                                              bool // whether this store has no network, and therefore no other members
	ElectionTimeout, HeartbeatInterval, RequestTimeout time.Duration
	QueueBytes                                         int64  // maximum total size of the batches waiting to be proposed
	TrailingLogBytes                                   int64  // how much of the log to keep after a snapshot
	TrailingLogs                                       uint64 // 0 means the default

	Peers  Peers
	Log    *raftlog.Guard
	State  State
	Dir    Dir
	Busy   *busy.Meter      // the node takes its samples; nil allows nothing
	Now    func() time.Time // returns the time for log entries
	Logger *slog.Logger

	Leases *leasetable.Table // the state's
	// AutoRestored reports whether the time since the end of a restored state counts like any other
	// downtime. It may be nil.
	AutoRestored func(bootstrapped store.State) bool

	// Failover lets the node replace a leader at once when its process has ended. It may be nil.
	Failover *transport.Failover

	// Ctx is canceled when the member stops. Calls made after that return its cause.
	Ctx context.Context
	// Go runs fn on a goroutine that the member waits for when it stops.
	Go func(fn func())
	// Fatal stops the member.
	Fatal func(error)
}

// Counts holds counters that start at zero each time the store is opened.
type Counts struct {
	Entries, EntryBytes atomic.Uint64 // proposed by this member as the leader
	ReadRounds          atomic.Uint64 // rounds of messages to determine a read index
	ReadIndexes         atomic.Uint64 // requested by other members
	Overloaded          atomic.Uint64 // batches refused because the queue was full
}

// Node is this member's raft node.
type Node struct {
	Counts Counts

	cfg Config

	// These are the arguments of Start. Only raft and the goroutines of Run use them.
	machine  Machine
	voter    Voter
	observer Observer

	lease time.Duration // raft's LeaderLeaseTimeout; set by Start

	raft               atomic.Pointer[raft.Raft] // nil until Start has finished; raft's goroutines may already be running
	termStart          atomic.Pointer[termStart]
	entries            *entryQueue
	reads              *reads
	leader             *leaderWatch
	log                *watchedLog
	ballot             *ballot
	delays             *delays
	distances          *distances
	distrust           *distrust
	gap                *gap
	gone               *goneWatch
	preVotes           *preVotes
	applied, revisions waitList
	down               chan struct{} // closed once raft has shut down

	seal seal

	counted atomic.Uint64 // the latest term whose downtime has been counted

	bootstrapped atomic.Pointer[time.Time] // may be nil
	counting     wait.Lock                 // held while that is done

	retiming sync.Mutex // held while raft's timeouts are changed

	trimmed atomic.Uint64 // the first index of the log after the latest TrimLog, or 0

	divergence  sync.Once
	divergedErr error // set by divergence
}

// New returns a Node.
func New(cfg Config) *Node {
	if cfg.Busy == nil {
		cfg.Busy = busy.NewMeter(0, 0, nil)
	}
	n := &Node{cfg: cfg, down: make(chan struct{}), counting: wait.NewLock()}
	n.leader = newLeaderWatch(n)
	n.entries = newEntryQueue(n)
	n.reads = newReads(n)
	n.gap = &gap{node: n}
	n.log = &watchedLog{Guard: cfg.Log, node: n}
	n.ballot = &ballot{log: n.log}
	n.delays = &delays{node: n}
	n.distances = &distances{node: n, trips: map[string]*flight.RoundTrip{}}
	n.distrust = &distrust{node: n, replaced: map[string]replacement{}}
	n.preVotes = &preVotes{node: n, asking: map[string]int{}, retry: make(chan struct{})}
	if n.gone = (&goneWatch{node: n, peers: cfg.Failover, refusals: make(chan struct{}, 1)}); cfg.Failover != nil {
		cfg.Failover.Answer(answers{n})
	}
	n.log.rebase(cfg.State.State())
	n.Applied(cfg.State.State())
	return n
}

// Start starts raft. It receives the parts that need the Node themselves.
func (n *Node) Start(m Machine, v Voter, o Observer) error {
	n.machine, n.voter, n.observer = m, v, o
	n.seal.check = v.CheckMajority
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.cfg.ID)
	usual := n.timing().Usual()
	c.HeartbeatTimeout, c.ElectionTimeout = usual.Heartbeat, usual.Election
	// A leader that gets no answers waits as long as its followers do. raft's default is half that time, with which a short
	// pause of the machine would cause an election. The lease is a nanosecond shorter because lookForLeader shortens
	// HeartbeatTimeout by that much, and raft refuses a longer lease.
	c.LeaderLeaseTimeout = c.HeartbeatTimeout - time.Nanosecond
	n.lease = c.LeaderLeaseTimeout
	// SendCommit normally tells idle followers of a commit, so raft rarely has to. But with a longer
	// timeout, SendAhead would no longer work after a pause, because it needs recent requests from raft.
	c.CommitTimeout = n.cfg.HeartbeatInterval
	c.MaxAppendEntries = maxAppendEntries // fill adds more for a follower that has fallen behind
	c.BatchApplyCh = false
	c.ShutdownOnRemove = false
	c.NoSnapshotRestoreOnStart = true                // the state on disk is newer than any snapshot
	c.SnapshotThreshold = ^uint64(0) >> 1            // the owner of the Node decides when to take snapshots
	c.SnapshotInterval = 24 * time.Hour              // how often raft checks SnapshotThreshold
	c.TrailingLogs = cmp.Or(n.cfg.TrailingLogs, 128) // the guard keeps more if these take up less than TrailingLogBytes
	c.NoLegacyTelemetry = true
	c.Logger = raftLogger{log: n.cfg.Logger, stopping: v.Stopping}
	return n.cfg.Log.Start(func() error {
		if err := n.ballot.load(); err != nil {
			return err
		}
		if err := n.replay(); err != nil {
			return err
		}
		if last, err := n.log.last(); err == nil { // otherwise raft reports it
			n.log.noteStored(&last)
		}
		r, err := raft.NewRaft(c, n.machine, n.log, voteStore{n.cfg.Log, v}, n.machine, &watchedTransport{Peers: n.cfg.Peers, node: n})
		if err == nil {
			r.RegisterObserver(n.leader.observer)
			n.raft.Store(r)
		}
		return err
	})
}

// timeout returns how long a peer may take to answer a request.
func (n *Node) timeout() time.Duration { return n.cfg.Busy.Allow(n.cfg.ElectionTimeout) }

// replay reapplies entries that had been applied before a crash, but whose effects were lost from
// the state. raft would apply them only once there is a leader, and local reads would miss them
// until then.
func (n *Node) replay() error {
	last, err := n.cfg.Log.LastIndex()
	if err != nil {
		return err
	}
	last = min(last, n.cfg.Log.Applied())
	var entries []*raft.Log
	for i := n.cfg.State.State().Index + 1; i <= last; i++ {
		l := new(raft.Log)
		if err := n.cfg.Log.GetLog(i, l); err != nil {
			return err
		}
		if l.Type == raft.LogCommand || l.Type == raft.LogConfiguration { // raft does not apply any other types
			entries = append(entries, l)
		}
		if len(entries) == maxAppendEntries || i == last && len(entries) > 0 {
			n.machine.ApplyBatch(entries)
			entries = nil
		}
	}
	return nil
}

// Run starts the node's goroutines.
func (n *Node) Run() {
	n.cfg.Go(n.leader.run)
	if n.soleVoter() {
		n.cfg.Go(n.electSelf)
	}
	if !n.cfg.Alone {
		n.cfg.Go(n.leader.watchSilence)
		n.cfg.Go(n.distrust.run)
	}
	if !n.cfg.Alone && n.cfg.Failover != nil {
		n.cfg.Go(n.gone.run)
	}
	n.cfg.Go(n.reads.run)
	n.cfg.Go(n.delays.run)
	workers := entriesInFlight
	if !n.cfg.Alone {
		workers += flight.MaxExtra
	}
	for range workers {
		n.cfg.Go(n.entries.work)
	}
}

// Raft returns raft, or nil until Start has finished.
func (n *Node) Raft() *raft.Raft { return n.raft.Load() }

// Close makes the node refuse new batches.
func (n *Node) Close() { n.entries.close() }

// Shutdown stops raft.
func (n *Node) Shutdown() error {
	defer close(n.down)
	return n.Raft().Shutdown().Error()
}

// endWithRaft makes the future return raft.ErrRaftShutdown once raft has shut down. raft v1.7.3 never
// completes some futures that are pending at that time, because it does not set their ShutdownCh.
func (n *Node) endWithRaft(future raft.Future) {
	if f := shutdownField(future); f.IsValid() {
		f.Set(reflect.ValueOf(n.down))
	}
}

// shutdownFields maps each type of future to the index of its field ShutdownCh, or to nil. A search by name takes microseconds.
var shutdownFields sync.Map

// shutdownField returns the field ShutdownCh of a future, or the zero Value.
func shutdownField(future raft.Future) reflect.Value {
	v := reflect.Indirect(reflect.ValueOf(future))
	if v.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	index, known := shutdownFields.Load(v.Type())
	if !known {
		field, _ := v.Type().FieldByName("ShutdownCh")
		index, _ = shutdownFields.LoadOrStore(v.Type(), field.Index)
	}
	if f := v.FieldByIndex(index.([]int)); f.CanSet() && f.Type() == reflect.TypeFor[chan struct{}]() {
		return f
	}
	return reflect.Value{}
}

// CheckFutures returns an error if endWithRaft has no effect with the version of raft in this program.
func (n *Node) CheckFutures() error {
	if !shutdownField(n.Raft().GetConfiguration()).IsValid() {
		return errors.New("the futures of this version of raft have no field ShutdownCh; build with the version that replkv requires")
	}
	return nil
}

// Bootstrap writes the first entry of a new cluster to the empty log.
func (n *Node) Bootstrap(c raft.Configuration) error {
	n.bootstrapped.Store(new(time.Now()))
	future := n.Raft().BootstrapCluster(c)
	n.endWithRaft(future)
	return future.Error()
}

// Bootstrapped returns when Bootstrap was called, or the zero time.
func (n *Node) Bootstrapped() time.Time {
	if at := n.bootstrapped.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// Snapshot takes a snapshot and truncates the log.
func (n *Node) Snapshot() error {
	future := n.Raft().Snapshot()
	n.endWithRaft(future)
	return future.Error()
}

// HandOver transfers leadership to the voter with this ID, or to any voter if id is empty. The
// channel receives kv.ErrNoLeader if raft did not start the transfer.
func (n *Node) HandOver(id, addr string) <-chan error {
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(n.cfg.Ctx, n.cfg.ElectionTimeout)
		n.observer.Resigning(ctx)
		cancel()
		done <- n.transfer(id, addr)
	}()
	return done
}

func (n *Node) transfer(id, addr string) error {
	n.leader.handed.Store(new(time.Now()))
	var future raft.Future
	if id == "" {
		future = n.Raft().LeadershipTransfer()
	} else {
		future = n.Raft().LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(addr))
	}
	n.endWithRaft(future)
	if err := future.Error(); !definitelyNotDone(err) {
		return err
	}
	return kv.ErrNoLeader
}

// Committed must be called with the newest committed entry before that entry is applied.
func (n *Node) Committed(l *raft.Log) { n.cfg.Peers.SendCommit(l.Index, l.Term) }

// Applied wakes all calls that are waiting for an index or revision that st has reached.
func (n *Node) Applied(st store.State) {
	n.noteTerm(&st)
	n.gap.applied(&st)
	n.applied.advance(st.Index)
	n.revisions.advance(uint64(st.Revision))
}

// WaitApplied waits until this member has applied index, or until ctx or limit is done.
func (n *Node) WaitApplied(ctx, limit context.Context, index uint64) error {
	return n.applied.wait(ctx, limit, index)
}

// WaitRevision waits until this member has applied revision rev, or until ctx or limit is done.
func (n *Node) WaitRevision(ctx, limit context.Context, rev uint64) error {
	return n.revisions.wait(ctx, limit, rev)
}

// Rebase records that the log now continues from st, which has replaced the state. If that state was wrong, its
// revision may have been higher.
func (n *Node) Rebase(st store.State) {
	n.log.rebase(st)
	n.gap.restart()
	n.revisions.lower(uint64(st.Revision))
}

// Dispatched returns the index up to which raft has taken committed entries from the log.
func (n *Node) Dispatched() uint64 { return n.Raft().AppliedIndex() }

// Pending returns how long the current write to the log has taken so far, or 0 if there is none.
func (n *Node) Pending() time.Duration { return n.log.pending() }

// Committing reports whether an entry is on its way through the log. Without a leader, none is.
func (n *Node) Committing() bool {
	r := n.Raft()
	if r == nil {
		return false
	}
	leader, _ := r.LeaderWithID()
	return leader != "" && (n.Pending() > 0 || r.LastIndex() > max(r.CommitIndex(), r.AppliedIndex()))
}

// Configuration returns raft's latest configuration, whether or not it is committed.
func (n *Node) Configuration() raft.Configuration {
	f := n.Raft().GetConfiguration()
	// The future has already completed.
	if f.Error() != nil {
		return raft.Configuration{}
	}
	return f.Configuration()
}

// Voters returns the voters in the latest configuration.
func (n *Node) Voters() []raft.Server {
	var out []raft.Server
	for _, s := range n.Configuration().Servers {
		if s.Suffrage == raft.Voter {
			out = append(out, s)
		}
	}
	return out
}

// Voter returns the ID of any voter, or "".
func (n *Node) Voter() string {
	if n.Raft() != nil {
		for _, v := range n.Voters() {
			return string(v.ID)
		}
	}
	return ""
}

// IsVoter reports whether id is a voter in the latest configuration.
func (n *Node) IsVoter(id string) bool { return contains(n.Voters(), id) }

func contains(voters []raft.Server, id string) bool {
	return slices.ContainsFunc(voters, func(v raft.Server) bool { return string(v.ID) == id })
}

// Ended returns why a call ended early. It checks ctx, the member's own context and limit, in that
// order. At least one of them must be done.
func (n *Node) Ended(ctx, limit context.Context) error {
	switch {
	case ctx.Err() != nil:
		return kv.Ended(ctx)
	case n.cfg.Ctx.Err() != nil:
		return context.Cause(n.cfg.Ctx)
	}
	return context.Cause(limit)
}
