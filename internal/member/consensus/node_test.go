package consensus

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/leasetable"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/transport"
)

// network connects nodes in memory. Their state machines only record the last applied entry.
type network struct {
	t     *testing.T
	nodes map[string]*Node
	trans map[string]*raft.InmemTransport
	fatal chan error

	heartbeats, probes atomic.Int64  // requests without entries
	confirms           atomic.Int64  // Confirm requests
	hold               chan struct{} // if not nil, probes wait until it is closed
	silent             atomic.Value  // the ID of a node that does not answer Probe
}

// newNet starts the nodes of a new cluster.
func newNet(t *testing.T, ids ...string) *network {
	n := &network{t: t, nodes: map[string]*Node{}, trans: map[string]*raft.InmemTransport{}, fatal: make(chan error, 1)}
	var c raft.Configuration
	for _, id := range ids {
		_, n.trans[id] = raft.NewInmemTransport(raft.ServerAddress(id))
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	for _, a := range ids {
		for _, b := range ids {
			n.trans[a].Connect(raft.ServerAddress(b), n.trans[b])
		}
		n.nodes[a] = n.node(a, c)
	}
	for _, node := range n.nodes {
		if err := node.Start(node.cfg.State.(*counter), bystander{}, bystander{}); err != nil {
			t.Fatal(err)
		}
		node.Run()
	}
	return n
}

// node creates a node, which is stopped when the test ends.
func (n *network) node(id string, c raft.Configuration) *Node {
	l, err := raftlog.Open("log", raftlog.Options{FS: disk.NewMem()})
	if err != nil {
		n.t.Fatal(err)
	}
	first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
	if err := errors.Join(l.SetUint64([]byte("CurrentTerm"), 1), l.StoreLog(first)); err != nil {
		n.t.Fatal(err)
	}
	ctx, stop := context.WithCancelCause(context.Background())
	var wg sync.WaitGroup
	machine := &counter{}
	machine.state.Store(&store.State{})
	guard := raftlog.NewGuard(l, raftlog.GuardOptions{})
	node := New(Config{ID: id, Alone: len(c.Servers) == 1, ElectionTimeout: 200 * time.Millisecond, HeartbeatInterval: 20 * time.Millisecond,
		RequestTimeout: 10 * time.Second, QueueBytes: 1 << 20, TrailingLogBytes: 1 << 20,
		Peers: peers{n.trans[id], n}, Log: guard, State: machine, Dir: bystander{}, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Leases: new(leasetable.Table),
		Ctx:    ctx, Go: func(fn func()) { wg.Go(fn) },
		Fatal: func(err error) {
			select {
			case n.fatal <- err:
			default:
			}
		}})
	machine.node = node
	n.t.Cleanup(func() {
		stop(kv.ErrClosed)
		node.Close()
		if err := node.Shutdown(); err != nil {
			n.t.Error(err)
		}
		wg.Wait()
		if err := guard.Close(); err != nil {
			n.t.Error(err)
		}
	})
	return node
}

// bystander is a Dir, a Voter and an Observer that allows everything and records nothing.
type bystander struct{}

func (bystander) CountsDowntime() bool                             { return true }
func (bystander) CountDowntime() error                             { return nil }
func (bystander) Require(func(condition.Grade) bool) error         { return nil }
func (bystander) RecordDiverged(evidence string) error             { return errors.New(evidence) }
func (bystander) Will() transport.Will                             { return transport.Reluctant }
func (bystander) CheckMajority() error                             { return nil }
func (bystander) Stopping() bool                                   { return false }
func (bystander) MayVote() error                                   { return nil }
func (bystander) FirstRevision(store.State, time.Time) kv.Revision { return 0 }
func (bystander) Resigning(context.Context)                        {}
func (bystander) AcceptEntries(int64) error                        { return nil }
func (bystander) AcceptState(int64) error                          { return nil }
func (bystander) RefusesEntries() bool                             { return false }
func (bystander) Full(string)                                      {}
func (bystander) Looked()                                          {}
func (bystander) Elected(Election, bool)                           {}
func (bystander) Reached(string, error)                            {}
func (bystander) Matched(string, uint64, uint64)                   {}
func (bystander) Stored(time.Time)                                 {}
func (bystander) Stalled(time.Duration, bool)                      {}

// peers implements Peers. raft's RPCs use raft's in-memory transport, and all other RPCs call the
// other node directly.
type peers struct {
	*raft.InmemTransport
	net *network
}

func (p peers) Forward(ctx context.Context, id, _ string, raw []byte) ([]byte, uint64, error) {
	a := p.net.nodes[id].Submit(ctx, raw)
	if a.Err != nil {
		return nil, 0, a.Err
	}
	return command.AppendResult(nil, a.Result), a.Index, nil
}

func (p peers) ReadIndex(ctx context.Context, id, _ string, confirms uint64) (index, term uint64, err error) {
	return p.net.nodes[id].ReadIndexFor(ctx, string(p.LocalAddr()), confirms)
}

func (p peers) Confirm(ctx context.Context, id, _ string, _ uint64) (uint64, bool, error) {
	p.net.confirms.Add(1)
	node := p.net.nodes[id]
	if node == nil { // simulate a node that does not respond
		<-ctx.Done()
		return 0, false, ctx.Err()
	}
	term, voter := node.Confirm()
	return term, voter, nil
}

func (p peers) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	switch {
	case len(req.Entries) > 0:
	case req.PrevLogEntry == 0:
		p.net.heartbeats.Add(1)
	default:
		p.net.probes.Add(1)
		if p.net.hold != nil {
			<-p.net.hold
		}
	}
	return p.InmemTransport.AppendEntries(id, to, req, resp)
}

// The guard requires a transport without pipelining.
func (peers) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (p peers) Probe(ctx context.Context, id, _ string) (transport.ProbeReply, error) {
	if p.net.silent.Load() == id {
		wait.Pause(ctx, nil, p.net.nodes[id].cfg.ElectionTimeout)
		return transport.ProbeReply{}, context.DeadlineExceeded
	}
	return p.net.nodes[id].ProbeReply(), nil
}

func (peers) LinkSpeed(context.Context, string, string) (int64, error) { return 1 << 30, nil }

func (peers) SendAhead(uint64, []*raft.Log) {}
func (peers) SendCommit(index, term uint64) {}
func (peers) Hellos(string) <-chan struct{} { return nil }

// counter is a state machine that only records the last applied entry.
type counter struct {
	raft.DiscardSnapshotStore
	node  *Node
	state atomic.Pointer[store.State]
	slow  time.Duration // how long it takes to apply a batch
}

func (c *counter) State() store.State               { return *c.state.Load() }
func (c *counter) Pace(time.Duration) time.Duration { return 0 }
func (c *counter) Sending(string, *raft.InstallSnapshotRequest, io.Reader) (func(error), error) {
	return func(error) {}, nil
}

func (c *counter) Apply(l *raft.Log) any { return c.ApplyBatch([]*raft.Log{l})[0] }

func (c *counter) ApplyBatch(logs []*raft.Log) []any {
	time.Sleep(c.slow)
	out := make([]any, len(logs))
	st := *c.state.Load()
	for i, l := range logs {
		st.Index, st.Term = l.Index, l.Term
		if l.Type != raft.LogCommand {
			continue
		}
		st.CommandTerm = l.Term
		env, err := command.DecodeEnvelope(l.Data)
		if err != nil {
			out[i] = err
			continue
		}
		res := store.Result{}
		for range env.Batches {
			res.Batches = append(res.Batches, &command.BatchResult{Status: command.Applied, Ops: []command.OpResult{{Status: command.OK}}})
		}
		out[i] = res
	}
	c.state.Store(&st)
	c.node.Applied(st)
	return out
}

func (*counter) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("no snapshots") }
func (*counter) Restore(io.ReadCloser) error         { return errors.New("no snapshots") }

var epoch = command.Alone(&command.Op{Kind: command.Epoch, Member: []byte("a")})

// TestCommitAnywhere checks that any node can commit, and that reads see everything committed
// earlier, even after the leader has lost contact with the others.
func TestCommitAnywhere(t *testing.T) {
	sweep.Heavy(t)
	n := newNet(t, "a", "b", "c")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	commit := func(ids ...string) {
		t.Helper()
		for _, id := range ids {
			if _, _, err := n.nodes[id].Commit(ctx, epoch); err != nil {
				t.Fatalf("%s: %v", id, err)
			}
			committed := uint64(0) // the highest applied index: the leader has already applied the batch
			for _, node := range n.nodes {
				committed = max(committed, node.cfg.State.State().Index)
			}
			for _, reader := range ids {
				if err := n.nodes[reader].Barrier(ctx, ctx); err != nil {
					t.Fatalf("%s: %v", reader, err)
				}
				if at := n.nodes[reader].cfg.State.State().Index; at < committed {
					t.Errorf("%s reads at index %d, but %d was committed before", reader, at, committed)
				}
			}
		}
	}
	commit("a", "b", "c")
	leader, _, _ := n.nodes["a"].Leader()
	var rest []string
	for id, trans := range n.trans {
		if id == leader {
			trans.DisconnectAll()
		} else {
			trans.Disconnect(raft.ServerAddress(leader))
			rest = append(rest, id)
		}
	}
	commit(rest...)
	if now, _, _ := n.nodes[rest[0]].Leader(); now == leader || now == "" {
		t.Errorf("the leader is %q, want %q", now, leader)
	}
}

// TestIdle checks that idle followers receive hardly any heartbeats in addition to raft's probes, and
// that heartbeats resume while a probe is not answered.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNet(t, "a", "b", "c")
		if _, _, err := n.nodes["a"].Commit(t.Context(), epoch); err != nil {
			t.Fatal(err)
		}
		term := n.nodes["a"].Raft().CurrentTerm()
		interval := n.nodes["a"].cfg.HeartbeatInterval
		during := func(intervals int) (heartbeats, probes int64) {
			n.heartbeats.Store(0)
			n.probes.Store(0)
			time.Sleep(time.Duration(intervals) * interval)
			synctest.Wait()
			return n.heartbeats.Load(), n.probes.Load()
		}
		if beats, probes := during(600); beats > probes/4 || probes < 600 || probes > 1200 {
			t.Errorf("%d heartbeats and %d probes in 600 intervals", beats, probes)
		}
		n.hold = make(chan struct{})
		if beats, probes := during(600); beats < 600 || probes > 2 {
			t.Errorf("%d heartbeats and %d probes in 600 intervals without a response to a probe", beats, probes)
		}
		close(n.hold)
		if now := n.nodes["a"].Raft().CurrentTerm(); now != term {
			t.Errorf("the term has changed from %d to %d", term, now)
		}
	})
}

// TestShutdownWithEntriesInFlight checks that the goroutines that propose entries end with raft, even
// if raft never completes the futures of entries that are committed but not applied.
func TestShutdownWithEntriesInFlight(t *testing.T) {
	for range 20 { // raft chooses at random whether to apply another batch before it stops
		synctest.Test(t, func(t *testing.T) {
			n := newNet(t, "a")
			node := n.nodes["a"]
			if _, _, err := node.Commit(t.Context(), epoch); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // raft may still be applying an entry, which reads slow
			node.machine.(*counter).slow = time.Second
			for range entriesInFlight {
				go node.Submit(t.Context(), epoch)
				synctest.Wait()
			}
		})
	}
}

// TestCanceledSubmit checks that the outcome of a batch in flight is unknown, even if its ctx is
// canceled with an error that says that another batch was not done.
func TestCanceledSubmit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNet(t, "a")
		node := n.nodes["a"]
		if _, _, err := node.Commit(t.Context(), epoch); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // raft may still be applying an entry, which reads slow
		node.machine.(*counter).slow = time.Second
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second/2, func() { cancel(notDone(kv.ErrOverloaded)) })
		if a := node.Submit(ctx, epoch); kv.OutcomeOf(a.Err) != kv.OutcomeUnknown {
			t.Errorf("%v: %v", kv.OutcomeOf(a.Err), a.Err)
		}
	})
}

// TestDefinitelyNotDone checks which errors prove that an entry will never be committed. After any
// other error, the next leader may still commit an entry that the failed leader had appended.
func TestDefinitelyNotDone(t *testing.T) {
	for err, want := range map[error]bool{
		raft.ErrNotLeader: true, raft.ErrEnqueueTimeout: true, raft.ErrLeadershipTransferInProgress: true,
		raft.ErrLeadershipLost: false, raft.ErrRaftShutdown: false, raft.ErrAbortedByRestore: false, errors.New("another"): false,
	} {
		if got := definitelyNotDone(err); got != want {
			t.Errorf("after %q certainly not done: %v, want %v", err, got, want)
		}
	}
}

// TestStuckLeadershipTransfer checks that a leader stops if it keeps refusing entries because of a
// leadership transfer that never ends.
func TestStuckLeadershipTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNet(t, "a")
		node := n.nodes["a"]
		if _, _, err := node.Commit(t.Context(), epoch); err != nil { // after this, the node is the leader and has nothing more to propose
			t.Fatal(err)
		}
		timeout := node.cfg.ElectionTimeout
		refused := func(timeouts int) { // simulate callers that keep retrying
			for range 2 * timeouts {
				node.entries.watchTransfer(raft.ErrLeadershipTransferInProgress)
				time.Sleep(timeout / 2)
			}
		}
		refused(5)
		node.entries.watchTransfer(nil)
		refused(5)
		time.Sleep(2 * timeout) // after a pause without writes, the next refusal belongs to another transfer
		refused(10)
		if len(n.fatal) > 0 {
			t.Fatalf("too early: %v", <-n.fatal)
		}
		refused(1)
		if err := <-n.fatal; !errors.Is(err, errStuck) {
			t.Fatal(err)
		}
	})
}
