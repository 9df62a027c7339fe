// Package integrity finds damaged files and states that differ, and repairs them.
//
// A scrub verifies this member's files (scrub.go). Comparisons find members whose states differ
// (compare.go, round.go), and remember it if they cannot tell who is right (dispute.go). Scheduled
// scrubs share one comparison (share.go). A repair takes the steps that package condition chooses
// (repair.go). It replaces a state with that of a peer outside of raft, so the member keeps its
// log, and goes on voting (fetch.go). It also appends, as long as its disk has space.
//
// The goroutine of the scrubs also erases deleted values from the files (erase.go).
package integrity

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/member/transfer"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// Config is what a Checker needs.
type Config struct {
	ID              string
	ElectionTimeout time.Duration
	Busy            *busy.Meter
	ScrubInterval   time.Duration // between the ends of two scrubs; negative: only on request and after damage
	Dir             *datadir.Dir
	Node            Node
	Peers           Peers
	States          States
	FSM             FSM
	// WriteNothing commits and applies a batch in this member's session that changes no key, unless ctx is done first.
	WriteNothing func(ctx context.Context)
	SendRate     *transfer.Rate
	Demand       *transfer.Demand
	Failing      *failing.Board
	Logger       *slog.Logger
}

// Node is this member's part in raft. *consensus.Node implements it.
type Node interface {
	Leader() (id, addr string, self bool)
	HandOver(id, addr string) <-chan error
	// Append commits a batch, and returns the index of its entry.
	Append(ctx context.Context, batch []byte) (uint64, error)
	WaitApplied(ctx, limit context.Context, index uint64) error
	// Dispatched returns the index up to which raft has taken committed entries from the log.
	Dispatched() uint64
	// TrimLog deletes the log's files with entries before keep.
	TrimLog(keep uint64, tailBytes int64, flush func() (durable uint64, err error)) error
}

// Peers is the table of the other members. *membership.Manager implements it.
type Peers interface {
	Members() []kv.Member // including this one
	Conditions(ctx context.Context) []condition.Peer
	Compare(ctx context.Context, m kv.Member, req *peerpb.CompareRequest) (*peerpb.CompareResponse, error)
	Received(ctx context.Context, id string) ([]byte, error)
	// FirstCheckPending reports whether this member's readiness waits for a comparison of its data.
	FirstCheckPending() bool
}

// States fetches the states of other members. *transport.Transport implements it.
type States interface {
	FetchState(ctx context.Context, id, addr string, index uint64, read func(io.Reader) error) error
}

// FSM is the state machine that raft calls.
type FSM interface {
	// Handed returns the index of the newest entry that raft has passed to it, even if it was not
	// applied.
	Handed() uint64
	// Generation changes whenever the state is replaced.
	Generation() uint64
	// Exclusively calls fn while no entry is being applied. If the generation has ended, it returns
	// ErrReplaced instead.
	Exclusively(generation uint64, fn func() error) error
	// Replaced must be called within Exclusively, after the state has been replaced.
	Replaced()
	// Degraded must be called after the member's grade has risen, so that calls stop waiting for
	// the state.
	Degraded()
}

// ErrReplaced is the result of FSM.Exclusively if the generation has ended.
var ErrReplaced = errors.New("the state has been replaced in the meantime")

// Checker watches over the integrity of one member.
type Checker struct {
	cfg   Config
	tasks sync.WaitGroup // the goroutines that Run waits for

	scrubs   *scrubber
	compares *comparer

	wake     chan struct{} // makes the repair look for work; capacity 1
	sending  wait.Lock     // held while the state is being sent
	fetching atomic.Bool   // see condition.Condition

	mu     sync.Mutex // guards status
	status RepairStatus
}

// New returns a Checker. It answers other members at once, but does nothing by itself until Run is
// called.
func New(cfg Config) *Checker {
	chk := &Checker{cfg: cfg, wake: make(chan struct{}, 1), sending: wait.NewLock()}
	chk.compares = newComparer(&chk.cfg, &transfer.Rate{PerSecond: scrubBytesPerSecond}, chk.wake)
	chk.scrubs = newScrubber(&chk.cfg, &transfer.Rate{PerSecond: scrubBytesPerSecond, Demand: cfg.Demand}, chk.compares, chk.wake)
	return chk
}

// Run works until ctx is done. It returns an error if the member must stop, and the caller must
// then cancel ctx. Call Wait afterwards.
func (chk *Checker) Run(ctx context.Context) error {
	chk.tasks.Go(func() { chk.scrubs.run(ctx) })
	chk.tasks.Go(func() { chk.compares.run(ctx, &chk.tasks) })
	chk.tasks.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-chk.cfg.Dir.DamageFound():
				chk.cfg.FSM.Degraded()
				wait.Wake(chk.wake)
			}
		}
	})
	return chk.repair(ctx)
}

// Wait waits for the goroutines that Run has started.
func (chk *Checker) Wait() { chk.tasks.Wait() }

// Scrub returns the result of a scrub that begins after the call, and of the erasure that follows if
// it passes. If ctx is done first, Scrub returns its cause, and a scrub that has begun goes on.
func (chk *Checker) Scrub(ctx context.Context) error { return chk.scrubs.now(ctx) }

// Accept ends an open dispute in favour of the members that answer. It compares their data first,
// and returns kv.ErrCorrupt if they differ.
func (chk *Checker) Accept(ctx context.Context) error { return chk.compares.accept(ctx) }

// FirstCheckDone reports whether a new replica need not wait for a comparison of its state any
// longer. See condition.FirstCheck. While it is called and returns false, the comparison does not
// wait for members that are down. It never blocks.
func (chk *Checker) FirstCheckDone() bool { return chk.compares.firstCheckDone() }

// ScrubStatus never waits for the disk or the network, and neither do the other two.
func (chk *Checker) ScrubStatus() ScrubStatus { return chk.scrubs.report() }

// ComparisonStatus returns what the comparisons have found.
func (chk *Checker) ComparisonStatus() ComparisonStatus { return chk.compares.report() }

// condition returns what this member reports about itself.
func (chk *Checker) condition() condition.Condition {
	c := condition.Condition{Sources: chk.cfg.Dir.Sources(), Dispute: chk.compares.dispute(), Recorded: chk.cfg.Dir.Dispute(), Fetching: chk.fetching.Load()}
	c.Grade, c.Why = chk.cfg.Dir.Grade()
	c.Comparing = chk.compares.comparing()
	return c
}

// Serve answers another member's request for a hash, or only for this member's condition.
func (chk *Checker) Serve(ctx context.Context, from string, req *peerpb.CompareRequest) *peerpb.CompareResponse {
	if req.GetSubject() == peerpb.Subject_SUBJECT_RECEIVED {
		chk.cfg.Dir.Expect(from, req.GetSources())
	}
	before := chk.cfg.Dir.Sources() // the hash may be that of a state that has just been replaced
	resp := chk.compares.serve(ctx, req)
	c := chk.condition()
	if len(resp.GetHash()) > 0 && !slices.Equal(before, c.Sources) {
		c.Sources = slices.Concat(before, c.Sources)
	}
	c.Encode(resp)
	return resp
}

func (c *Config) takes(n timeouts.Multiple) time.Duration { return n.Of(c.ElectionTimeout) }

// allows is like takes, for a wait for peers. Some of these contain others, so all grow in
// proportion in a busy process.
func (c *Config) allows(n timeouts.Multiple) time.Duration {
	return n.Of(c.Busy.Allow(c.ElectionTimeout))
}

// recordConditions records what the conditions of other members mean for this member's state.
func (c *Config) recordConditions(peers []condition.Peer) {
	err := c.Dir.MergeDispute(condition.Dispute{}) // repeats a write that has failed
	for _, p := range peers {
		err = errors.Join(err, c.Dir.RecordSources(p.ID, p.Sources))
		if p.Dispute != nil {
			err = errors.Join(err, c.Dir.RecordDispute())
		}
	}
	c.Failing.Report(notRecorded, err)
}

const notRecorded = "could not record what comparisons have found"
