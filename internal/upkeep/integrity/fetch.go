package integrity

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// This file moves a state from one member to another.

const (
	// catchUpRounds limits how often the fresh state is brought up to date while entries are still
	// being applied.
	catchUpRounds = 5
	// fewEntries is how many entries may be left for the time when nothing else is applied.
	fewEntries = 16
	// maxResumptions limits how often a source is asked to continue before the next one is asked.
	maxResumptions = 3
)

// replaceState replaces the state with that of the first peer that can send one.
func (chk *Checker) replaceState(ctx context.Context, e *episode) error {
	// Each member takes the turn before it asks again, so of two that can reach each other, at most
	// one goes on.
	chk.fetching.Store(true)
	defer chk.fetching.Store(false)
	s := chk.situation(e)
	s.Leads = false
	chk.askPeers(ctx, s, e)
	step := condition.Next(s)
	switch {
	case chk.cfg.FSM.Generation() != e.generation || s.Grade.MaySend():
		return ErrReplaced
	case step.Action != condition.Fetch:
		return whyNot(step.Action, s.Peers)
	}
	errs := errNoSource
	for _, p := range step.Peers {
		err := chk.fetch(ctx, p, e.generation)
		if err == nil || errors.Is(err, ErrReplaced) {
			return err
		}
		errs = fmt.Errorf("%w; %s: %v", errs, p.ID, err)
	}
	return errs
}

// fetch replaces the state with a member's. It applies the log to that state first, because the
// applied index must not decrease.
func (chk *Checker) fetch(ctx context.Context, from condition.Peer, generation uint64) (err error) {
	dir, fsm := chk.cfg.Dir, chk.cfg.FSM
	applied := dir.State.State().Index
	pin, _ := dir.Log.Pin(applied + 1) // without it, the replay may fail, and the next attempt begins later
	defer pin.Release()
	chk.cfg.Logger.Info("fetching a fresh state", "from", from.ID)
	fresh, err := chk.receive(ctx, from, applied, pin)
	if err != nil {
		return err
	}
	defer func() {
		if err := dir.Discard(fresh); err != nil {
			chk.cfg.Logger.Warn("could not delete the files of a repair; they will be deleted at the next start", "error", err)
		}
	}()
	if err := chk.awaitRaft(ctx, max(fresh.State().Index, fsm.Handed())); err != nil {
		return err
	}
	for i := 0; i < catchUpRounds && fresh.State().Index+fewEntries < fsm.Handed(); i++ {
		if err := dir.Replay(ctx, fresh, fsm.Handed()); err != nil {
			return err
		}
		pin.Advance(fresh.State().Index)
	}
	return fsm.Exclusively(generation, func() error {
		// The applied index is ahead if the state ends with one of raft's own entries.
		if err := dir.Replay(ctx, fresh, max(fsm.Handed(), dir.State.State().Index)); err != nil {
			return err
		}
		config, _ := fresh.Config()
		if err := dir.Replace(from.ID, config, func() error { return dir.State.Replace(fresh) }); err != nil {
			return err
		}
		chk.cfg.recordConditions([]condition.Peer{from})
		fsm.Replaced()
		return nil
	})
}

// receive opens a member's state beside the live one. If a long transfer breaks off, it asks the
// same member again, because another one could not use the files that have arrived.
func (chk *Checker) receive(ctx context.Context, from condition.Peer, applied uint64, pin *raftlog.Pin) (fresh *store.Store, err error) {
	r := &pinningReader{pin: pin}
	for resumptions := 0; ; resumptions++ {
		began := time.Now()
		err = chk.cfg.States.FetchState(ctx, from.ID, from.Addr, applied, func(stream io.Reader) (err error) {
			r.Reader = stream
			fresh, err = chk.cfg.Dir.Receive(r)
			return err
		})
		long := r.brokenAt.Sub(began) > chk.cfg.ElectionTimeout
		if err == nil || !long || resumptions == maxResumptions || wait.Pause(ctx, nil, chk.cfg.ElectionTimeout) != nil {
			return fresh, err
		}
	}
}

// awaitRaft waits until raft has taken the entries up to index from the log. Before that, the log
// may end or differ there, and raft may still need entries that the state would make look
// dispensable.
func (chk *Checker) awaitRaft(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, chk.cfg.allows(timeouts.ReachIndex))
	defer cancel()
	for chk.cfg.Node.Dispatched() < index {
		wait.Retry(ctx, nil)
		if ctx.Err() != nil {
			return fmt.Errorf("this member has not learned that entry %d is committed", index)
		}
	}
	return nil
}

// pinningReader keeps the log while a state arrives, and lets it grow by as much as has arrived.
type pinningReader struct {
	io.Reader
	pin   *raftlog.Pin
	bytes int64

	arrivedAt time.Time // of the latest bytes
	brokenAt  time.Time // arrivedAt when a stream last broke off
}

func (r *pinningReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.bytes += int64(n)
	if n > 0 {
		r.arrivedAt = time.Now()
	}
	if err != nil && err != io.EOF {
		r.brokenAt = r.arrivedAt
	}
	r.pin.Allow(r.bytes)
	r.pin.Touch()
	return n, err
}

// SendState writes this member's state to w for another member, once it has reached index. It
// verifies each file before it sends it.
func (chk *Checker) SendState(ctx context.Context, to string, index uint64, w io.Writer) error {
	if !slices.ContainsFunc(chk.cfg.Peers.Members(), func(m kv.Member) bool { return m.ID == to }) {
		return fmt.Errorf("%w: %s", kv.ErrMemberNotFound, to)
	}
	select {
	case chk.sending <- struct{}{}:
		defer chk.sending.Unlock()
	default:
		return fmt.Errorf("%w: the state is being sent already", kv.ErrOverloaded)
	}
	limit, cancel := context.WithTimeout(ctx, chk.cfg.allows(timeouts.ReachIndex))
	defer cancel()
	if chk.cfg.Node.WaitApplied(limit, limit, index) != nil {
		return fmt.Errorf("it has not applied entry %d yet", index)
	}
	received, err := chk.cfg.Peers.Received(ctx, to)
	if err != nil {
		return err
	}
	c, err := chk.cfg.Dir.Checkpoint()
	if err != nil {
		return err
	}
	c.Resume(received)
	chk.cfg.Logger.Info("sending the state to repair a member", "to", to, "index", c.State.Index)
	defer chk.cfg.SendRate.BeginTransfer()()
	stream := c.Reader(chk.cfg.Dir.Identity.Cluster())
	_, err = io.CopyBuffer(w, chk.cfg.SendRate.Reader(ctx, stream), make([]byte, 256<<10))
	return errors.Join(err, stream.Close(), c.Close())
}
