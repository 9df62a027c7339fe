package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// This file takes the steps that condition.Next chooses.

// RepairStatus is described by replkv.RepairStatus.
type RepairStatus struct {
	Refusal error
	Running bool
	Repairs int
	Err     error
	Kept    []string
}

var (
	errNotMyTurn  = errors.New("another member is being repaired")
	errNoSource   = errors.New("no other member can send an intact state")
	errNoMajority = errors.New("members differ without a majority, and this one may have the only right copy")
)

// RepairStatus returns the progress of the repair.
func (chk *Checker) RepairStatus() RepairStatus {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	s := chk.status
	s.Refusal = chk.cfg.Dir.Require(condition.Grade.MayApply)
	s.Running = chk.fetching.Load()
	s.Kept = slices.Clone(s.Kept)
	return s
}

func (chk *Checker) update(change func(*RepairStatus)) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	change(&chk.status)
}

// backoff spaces out the attempts of something that fails.
type backoff struct {
	pause time.Duration
	until time.Time
}

func (b *backoff) failed(first, longest time.Duration) {
	b.pause = min(max(first, 2*b.pause), longest)
	b.until = time.Now().Add(b.pause)
}

func (b backoff) waits() bool { return time.Now().Before(b.until) }

// episode is what the repair remembers until the member is well again, or has another state.
type episode struct {
	generation uint64
	reported   bool     // the damage has been logged and recorded
	trusted    []string // see condition.Situation
	attempts   backoff
	handOvers  map[string]backoff // by member
}

// outcome is the result of a step that takes long.
type outcome struct {
	generation uint64 // in which it began
	trusted    []string
	err        error
}

// repair looks for a step once per election timeout, until ctx is done or the member must stop.
// Steps that take long run beside it, one at a time, so that a leader can still hand over.
func (chk *Checker) repair(ctx context.Context) error {
	var e episode
	var tidied time.Time
	var running chan outcome // nil unless a step is running
	for ; ctx.Err() == nil; wait.Pause(ctx, chk.wake, chk.cfg.takes(1)) {
		select {
		case o := <-running:
			running, tidied = nil, time.Time{}
			chk.ended(&e, o)
		default:
		}
		if time.Since(tidied) >= chk.cfg.takes(timeouts.Tidy) {
			tidied = time.Now()
			chk.tidy()
		}
		if g := chk.cfg.FSM.Generation(); g != e.generation {
			e = episode{generation: g}
		}
		s := chk.situation(&e)
		if s.Grade.MaySend() && !s.LogDamaged {
			chk.update(func(s *RepairStatus) { s.Err = nil })
			e = (episode{generation: e.generation, handOvers: e.handOvers})
			if s.Grade.MayLead() || !s.Leads {
				continue
			}
		} else if !e.reported {
			e.reported = true
			chk.report(s)
		}
		idle := running == nil && !e.attempts.waits()
		if !idle && !s.Leads {
			continue
		}
		chk.askPeers(ctx, s, &e)
		switch step := condition.Next(s); {
		case step.Action == condition.Stop && !chk.cfg.Dir.HasPeers():
			return s.Why
		case step.Action == condition.HandOver:
			chk.handOver(ctx, s, step.Peers[0], &e)
		case idle && step.Action != condition.Nothing:
			done, own := make(chan outcome, 1), episode{generation: e.generation, trusted: e.trusted}
			running = done
			chk.tasks.Go(func() {
				o := chk.take(ctx, s, step, &own)
				o.generation = own.generation
				done <- o
				wait.Wake(chk.wake)
			})
		}
	}
	return nil
}

// situation returns what this member knows without asking its peers.
func (chk *Checker) situation(e *episode) *condition.Situation {
	s := &condition.Situation{Condition: chk.condition(), LogDamaged: chk.cfg.Dir.LogDamage() != nil, Trusted: e.trusted}
	s.Leader, _, s.Leads = chk.cfg.Node.Leader()
	if s.Grade == condition.Outvoted {
		s.Trusted = chk.cfg.Dir.Majority()
	}
	return s
}

// askPeers adds the table of peers to s.
func (chk *Checker) askPeers(ctx context.Context, s *condition.Situation, e *episode) {
	s.Peers = chk.cfg.Peers.Conditions(ctx)
	chk.cfg.recordConditions(s.Peers)
	for i := range s.Peers {
		s.Peers[i].Ready = s.Peers[i].Ready && !e.handOvers[s.Peers[i].ID].waits()
	}
}

// take takes a step other than HandOver.
func (chk *Checker) take(ctx context.Context, s *condition.Situation, step condition.Step, e *episode) (o outcome) {
	began, what := time.Now(), "state"
	switch step.Action {
	case condition.Compare:
		o.trusted, o.err = chk.compares.data(ctx, toRepair)
		if o.err == nil && !slices.ContainsFunc(o.trusted, func(id string) bool { return id != chk.cfg.ID && !slices.Contains(e.trusted, id) }) {
			o.err = errNoSource // no peer has answered that had not done so before
		}
		return o
	case condition.Fetch:
		o.err = chk.replaceState(ctx, e)
	case condition.DropLog:
		what, o.err = "log", chk.dropLog(ctx)
	default:
		return outcome{err: whyNot(step.Action, s.Peers)}
	}
	if errors.Is(o.err, ErrReplaced) { // by the leader's snapshot
		o.err = nil
	}
	if o.err == nil {
		chk.cfg.Logger.Info("repaired this member", "what", what, "took", time.Since(began))
		chk.update(func(s *RepairStatus) { s.Repairs++ })
		chk.tasks.Go(func() { chk.scrubs.now(ctx) }) // the result is in the status
	}
	return o
}

// whyNot returns the error for a step that only waits.
func whyNot(action condition.Action, peers []condition.Peer) error {
	switch action {
	case condition.AwaitMajority:
		return errNoMajority
	case condition.AwaitTurn:
		return errNotMyTurn
	}
	err := errNoSource
	for _, p := range peers {
		err = fmt.Errorf("%w; %s: %v", err, p.ID, cmp.Or(p.Err, p.Why, errors.New("it is not part of the majority")))
	}
	return err
}

// ended records the outcome of a step.
func (chk *Checker) ended(e *episode, o outcome) {
	if o.trusted != nil && o.generation == e.generation {
		e.trusted = o.trusted
	}
	switch {
	case o.err == nil:
		chk.update(func(s *RepairStatus) { s.Err = nil })
	case errors.Is(o.err, errNotMyTurn):
		e.attempts.until = time.Now().Add(rand.N(chk.cfg.takes(timeouts.TakeTurns)))
	default:
		e.attempts.failed(chk.cfg.takes(1), chk.cfg.takes(timeouts.MaxRepairRetry))
		chk.update(func(s *RepairStatus) { s.Err = o.err })
		chk.cfg.Logger.Warn("could not repair this member", "error", o.err, "retry", e.attempts.pause)
	}
}

func (chk *Checker) report(s *condition.Situation) {
	if s.Grade != condition.Outvoted {
		chk.cfg.Logger.Error("this member has damaged files", "error", cmp.Or(chk.cfg.Dir.Damage(), s.Why))
	}
	if err := chk.cfg.Dir.RecordDamage(); err != nil {
		chk.cfg.Logger.Error("could not record the damage; the next start will not know about it", "error", err)
	}
}

// tidy deletes damaged logs that are no longer needed, and notices that an operator has deleted a
// kept state.
func (chk *Checker) tidy() {
	dir := chk.cfg.Dir
	kept, err := dir.Kept()
	if err == nil {
		chk.update(func(s *RepairStatus) { s.Kept = kept })
	}
	if !dir.Identity.Lost() {
		err = errors.Join(err, dir.DropLogsSetAside())
	}
	if err != nil {
		chk.cfg.Logger.Debug("could not look for what repairs have left", "error", err)
	}
}

// dropLog appends an entry, which begins a new file, and drops the files before it.
func (chk *Checker) dropLog(ctx context.Context) error {
	limit, cancel := context.WithTimeout(ctx, chk.cfg.allows(timeouts.NewEntry))
	defer cancel()
	index, err := chk.cfg.Node.Append(limit, command.Alone(&command.Op{Kind: command.Epoch, Member: []byte(chk.cfg.ID)}))
	if err == nil {
		err = chk.cfg.Node.WaitApplied(limit, limit, index)
	}
	if err != nil {
		return fmt.Errorf("wait for a new log entry: %w", err)
	}
	wait.Pause(ctx, nil, chk.cfg.takes(timeouts.LogGrace))
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return cmp.Or(chk.cfg.Dir.DropDamagedLog(), chk.cfg.Dir.LogDamage())
}

// handOver transfers the leadership.
func (chk *Checker) handOver(ctx context.Context, s *condition.Situation, to condition.Peer, e *episode) {
	var err error
	select {
	case err = <-chk.cfg.Node.HandOver(to.ID, to.Addr):
	case <-ctx.Done():
		return
	}
	chk.cfg.Logger.Info("handing over the leadership, because this member is "+s.Grade.String(), "to", to.ID, "error", err)
	if e.handOvers == nil || err == nil {
		e.handOvers = map[string]backoff{}
	}
	if err != nil && s.Grade.MayApply() { // otherwise there are no writes to hold up
		b := e.handOvers[to.ID]
		b.failed(chk.cfg.takes(timeouts.FirstHandOverRetry), chk.cfg.takes(timeouts.MaxHandOverRetry))
		e.handOvers[to.ID] = b
	}
}
