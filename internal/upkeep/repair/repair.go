// Package repair gets rid of damaged files, and of a state that differs from that of the other members.
//
// It replaces a state with that of a peer, outside of raft, so the member keeps its log and goes on voting and
// appending. It drops a damaged file of the log once the state contains its entries.
package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// Config is what a Repairer needs.
type Config struct {
	ID              string
	ElectionTimeout time.Duration
	Dir             *datadir.Dir
	Node            *consensus.Node
	Peers           Peers
	FSM             FSM
	Members         func() []kv.Member
	// Dispute returns a difference between members for which there is no majority, or nil.
	Dispute func() error
	// Limit limits the rate at which the state is sent.
	Limit func(ctx context.Context, r io.Reader) io.Reader
	// Repaired is called after each repair.
	Repaired func()
	// Fatal stops the member.
	Fatal  func(error)
	Logger *slog.Logger
}

// Peers sends requests to the other members. *transport.Transport implements it.
type Peers interface {
	Compare(ctx context.Context, id, addr string, req *peerpb.CompareRequest) (*peerpb.CompareResponse, error)
	FetchState(ctx context.Context, id, addr string, index uint64, read func(io.Reader) error) error
}

// FSM is the state machine that raft calls.
type FSM interface {
	// Handed returns the index of the newest entry that raft has passed to it, even if it was not applied.
	Handed() uint64
	// Generation changes whenever the state is replaced.
	Generation() uint64
	// Exclusively calls fn while no entry is being applied, unless the generation has ended.
	Exclusively(generation uint64, fn func() error) error
	// Replaced must be called within Exclusively, after the state has been replaced.
	Replaced()
}

// Status is described by replkv.RepairStatus.
type Status struct {
	Refusal error
	Running bool
	Repairs int
	Err     error
	Kept    []string
}

// These times are in election timeouts.
const (
	// longestPause follows several attempts that have failed.
	longestPause = 32
	// tidyEvery is how often the directory is searched for what earlier repairs have left.
	tidyEvery = 10
	// logGrace is how long a damaged log file stays after its entries have been applied. raft v1.7.3 gets
	// stuck if the leader repeats an append that the follower has already deleted.
	logGrace = 2
)

// Repairer repairs this member, and sends its state to others that need it.
type Repairer struct {
	cfg      Config
	wake     chan struct{} // capacity 1
	sending  chan struct{} // held while the state is being sent
	fetching atomic.Bool   // this member has, or is asking for, the cluster's turn to be repaired

	mu       sync.Mutex // guards the fields below
	status   Status
	agreeing []string // the members that have overruled this one; nil if unknown
}

// New returns a Repairer, which repairs nothing until Run is called.
func New(cfg Config) *Repairer {
	return &Repairer{cfg: cfg, wake: make(chan struct{}, 1), sending: make(chan struct{}, 1)}
}

func (r *Repairer) timeouts(n int) time.Duration { return time.Duration(n) * r.cfg.ElectionTimeout }

// Status never waits for the disk or the network.
func (r *Repairer) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.status
	s.Refusal, s.Running, s.Kept = r.cfg.Dir.State.Refusal(), r.fetching.Load(), slices.Clone(s.Kept)
	return s
}

func (r *Repairer) update(change func(*Status)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.status)
}

// Condition returns what is wrong with this member's files or state, or nil, and whether it is fetching a state.
func (r *Repairer) Condition() (problem error, repairing bool) {
	return cmp.Or(r.cfg.Dir.State.Refusal(), r.cfg.Dir.Damage()), r.fetching.Load()
}

// Wake makes the Repairer look for work. It does not block.
func (r *Repairer) Wake() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Condemn makes the member refuse the state of a generation, because it differs from that of the agreeing members.
func (r *Repairer) Condemn(generation uint64, agreeing []string, why error) {
	err := r.cfg.FSM.Exclusively(generation, func() error {
		if r.cfg.Dir.Differs() {
			return nil
		}
		r.cfg.Logger.Error("this member differs from the majority, and serves no reads until it has been repaired", "error", why)
		r.update(func(*Status) { r.agreeing = agreeing })
		return r.cfg.Dir.Condemn(why)
	})
	if err != nil && !errors.Is(err, ErrReplaced) {
		r.cfg.Logger.Error("could not record that this member differs; the next start will not know", "error", err)
	}
	r.Wake()
}

// ErrReplaced is the result of FSM.Exclusively if the generation has ended.
var ErrReplaced = errors.New("the state has been replaced in the meantime")

// Run repairs until ctx is done.
func (r *Repairer) Run(ctx context.Context) {
	var known error // the problem that has been logged and recorded
	var tidied, next time.Time
	for pause := 1; ctx.Err() == nil; consensus.Pause(ctx, r.wake, r.timeouts(1)) {
		if time.Since(tidied) >= r.timeouts(tidyEvery) {
			tidied = time.Now()
			r.tidy()
		}
		problem, _ := r.Condition()
		if problem == nil {
			known, pause, next = nil, 1, time.Time{}
			r.update(func(s *Status) { s.Err = nil })
			continue
		}
		if known == nil {
			known = problem
			r.report(problem)
		}
		if refusal := r.cfg.Dir.State.Refusal(); refusal != nil && !r.cfg.Dir.HasPeers() && r.cfg.Dir.Frozen() == nil {
			r.cfg.Fatal(refusal)
			return
		}
		r.handOver(ctx)
		if time.Now().Before(next) {
			continue
		}
		err := r.attempt(ctx)
		r.update(func(s *Status) { s.Err = err })
		switch {
		case err == nil:
			known, tidied = nil, time.Time{}
			r.Wake()
		case errors.Is(err, errNotMyTurn):
			next = time.Now().Add(rand.N(r.timeouts(2)))
		case ctx.Err() == nil:
			r.cfg.Logger.Warn("could not repair this member", "error", err, "retry", r.timeouts(pause))
			next, pause = time.Now().Add(r.timeouts(pause)), min(2*pause, longestPause)
		}
	}
}

func (r *Repairer) report(problem error) {
	if !r.cfg.Dir.Differs() {
		r.cfg.Logger.Error("this member has damaged files", "error", problem)
	}
	if err := r.cfg.Dir.RecordSuspect(); err != nil {
		r.cfg.Logger.Error("could not record the damage; the next start will not know about it", "error", err)
	}
}

// tidy deletes damaged logs that are no longer needed, and notices that an operator has deleted a kept state.
func (r *Repairer) tidy() {
	dir := r.cfg.Dir
	kept, err := dir.Kept()
	if err == nil {
		r.update(func(s *Status) { s.Kept = kept })
	}
	if !dir.Identity.Lost() {
		err = errors.Join(err, dir.DropLogsSetAside())
	}
	if err != nil {
		r.cfg.Logger.Debug("could not look for what repairs have left", "error", err)
	}
}

// attempt repairs the state, or else the log.
func (r *Repairer) attempt(ctx context.Context) (err error) {
	began := time.Now()
	what := "state"
	if state := r.cfg.Dir.State; state.Refusal() != nil || state.Damage() != nil {
		err = r.repairState(ctx)
	} else if r.cfg.Dir.LogDamage() != nil {
		what, err = "log", r.repairLog(ctx)
	} else {
		return nil
	}
	if errors.Is(err, ErrReplaced) { // by the leader's snapshot
		err = nil
	}
	if err == nil {
		r.cfg.Logger.Info("repaired this member", "what", what, "took", time.Since(began))
		r.update(func(s *Status) { s.Repairs++ })
		r.cfg.Repaired()
	}
	return err
}

// repairLog appends an entry, which begins a new file, and drops the files before it.
func (r *Repairer) repairLog(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, r.timeouts(10))
	defer cancel()
	index, err := r.cfg.Node.Append(wait, command.Alone(&command.Op{Kind: command.Epoch, Member: []byte(r.cfg.ID)}))
	if err == nil {
		err = r.cfg.Node.WaitApplied(wait, wait, index)
	}
	if err != nil {
		return fmt.Errorf("wait for a new log entry: %w", err)
	}
	if consensus.Pause(ctx, nil, r.timeouts(logGrace)); ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return cmp.Or(r.cfg.Dir.DropDamagedLog(), r.cfg.Dir.LogDamage())
}

// peer is another member and its answer to a request for its condition.
type peer struct {
	kv.Member
	*peerpb.CompareResponse
	err error
}

// survey asks the other members for their condition.
func (r *Repairer) survey(ctx context.Context) []peer {
	ctx, cancel := context.WithTimeout(ctx, r.timeouts(1))
	defer cancel()
	members := slices.DeleteFunc(r.cfg.Members(), func(m kv.Member) bool { return m.ID == r.cfg.ID })
	peers := make([]peer, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			resp, err := r.cfg.Peers.Compare(ctx, m.ID, m.Addr, &peerpb.CompareRequest{})
			peers[i] = peer{m, resp, err}
		})
	}
	wg.Wait()
	return peers
}

// handOver transfers the leadership to a voter that has no problem, if this member leads and its state has one.
func (r *Repairer) handOver(ctx context.Context) {
	state := r.cfg.Dir.State
	if _, _, self := r.cfg.Node.Leader(); !self || state.Damage() == nil && state.Refusal() == nil {
		return
	}
	peers := r.survey(ctx)
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] }) // the first may be far behind
	for _, p := range peers {
		if p.Nonvoter || p.GetUnfit() || p.err != nil && !errors.Is(p.err, errors.ErrUnsupported) {
			continue
		}
		select {
		case err := <-r.cfg.Node.HandOver(p.ID, p.Addr):
			r.cfg.Logger.Info("handing over the leadership because of the damage", "to", p.ID, "error", err)
		case <-ctx.Done():
		}
		return
	}
}
