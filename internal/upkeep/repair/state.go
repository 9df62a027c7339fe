package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

var (
	errNotMyTurn = errors.New("another member is being repaired")
	errNoSource  = errors.New("no other member can send an intact state")
)

const (
	// catchUpRounds limits how often the fresh state is brought up to date while entries are still being applied.
	catchUpRounds = 5
	// fewEntries is how many entries may be left for the time when nothing else is applied.
	fewEntries = 16
	// sourceWithin is how many election timeouts either side may take to reach the index of the other.
	sourceWithin = 10
)

// repairState replaces the state with that of the first peer that can send one.
func (r *Repairer) repairState(ctx context.Context) error {
	generation := r.cfg.FSM.Generation()
	if r.cfg.Dir.State.Refusal() == nil && r.cfg.Dir.State.Damage() == nil {
		return ErrReplaced
	}
	if !r.cfg.Dir.HasPeers() {
		return errNoSource
	}
	// Each member claims the turn before it asks, so of two that can reach each other, at most one goes on.
	r.fetching.Store(true)
	defer r.fetching.Store(false)
	peers := r.survey(ctx)
	if slices.ContainsFunc(peers, peer.GetRepairing) {
		return errNotMyTurn
	}
	errs := errNoSource
	for _, p := range r.sources(peers) {
		err := p.err
		if p.GetProblem() != "" {
			err = errors.New(p.GetProblem())
		}
		if err == nil {
			if err = r.fetch(ctx, p.Member, generation); err == nil || errors.Is(err, ErrReplaced) {
				return err
			}
		}
		errs = fmt.Errorf("%w; %s: %v", errs, p.ID, err)
	}
	return errs
}

// sources returns the peers that may send their state, with the leader last, because it has other work.
func (r *Repairer) sources(peers []peer) []peer {
	r.mu.Lock()
	defer r.mu.Unlock()
	agreeing := func(p peer) bool { return slices.Contains(r.agreeing, p.ID) }
	if r.cfg.Dir.Differs() && slices.ContainsFunc(peers, agreeing) {
		peers = slices.DeleteFunc(peers, func(p peer) bool { return !agreeing(p) })
	}
	leader, _, _ := r.cfg.Node.Leader()
	if i := slices.IndexFunc(peers, func(p peer) bool { return p.ID == leader }); i >= 0 {
		peers = slices.Concat(peers[:i], peers[i+1:], peers[i:i+1])
	}
	return peers
}

// fetch replaces the state with a member's. It applies the log to that state first, because the applied index
// must not decrease.
func (r *Repairer) fetch(ctx context.Context, from kv.Member, generation uint64) (err error) {
	dir, fsm := r.cfg.Dir, r.cfg.FSM
	applied := dir.State.State().Index
	pin, _ := dir.Log.Pin(applied + 1) // without it, the replay may fail, and the next attempt begins later
	defer pin.Release()
	r.cfg.Logger.Info("fetching a fresh state", "from", from.ID)
	var fresh *store.Store
	err = r.cfg.Peers.FetchState(ctx, from.ID, from.Addr, applied, func(stream io.Reader) (err error) {
		fresh, err = dir.Receive(&pinningReader{Reader: stream, pin: pin})
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		if err := dir.Discard(fresh); err != nil {
			r.cfg.Logger.Warn("could not delete the files of a repair; they will be deleted at the next start", "error", err)
		}
	}()
	if err := cmp.Or(dir.Keep(), r.awaitRaft(ctx, max(fresh.State().Index, fsm.Handed()))); err != nil {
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
		if err := dir.Replace(func() error { return dir.State.Replace(fresh) }); err != nil {
			return err
		}
		fsm.Replaced()
		return nil
	})
}

// awaitRaft waits until raft has taken the entries up to index from the log. Before that, the log may end or
// differ there, and raft may still need entries that the state would make look dispensable.
func (r *Repairer) awaitRaft(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, r.timeouts(sourceWithin))
	defer cancel()
	for r.cfg.Node.Raft().AppliedIndex() < index {
		if consensus.Retry(ctx, nil); ctx.Err() != nil {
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
}

func (r *pinningReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.bytes += int64(n)
	r.pin.Allow(r.bytes)
	r.pin.Touch()
	return n, err
}

// SendState writes this member's state to w for another member, once it has reached index. It verifies each
// file before it sends it.
func (r *Repairer) SendState(ctx context.Context, to string, index uint64, w io.Writer) error {
	if !slices.ContainsFunc(r.cfg.Members(), func(m kv.Member) bool { return m.ID == to }) {
		return fmt.Errorf("%w: %s", kv.ErrMemberNotFound, to)
	}
	if err := r.cfg.Dispute(); err != nil {
		return err
	}
	select {
	case r.sending <- struct{}{}:
		defer func() { <-r.sending }()
	default:
		return fmt.Errorf("%w: the state is being sent already", kv.ErrOverloaded)
	}
	wait, cancel := context.WithTimeout(ctx, r.timeouts(sourceWithin))
	defer cancel()
	if r.cfg.Node.WaitApplied(wait, wait, index) != nil {
		return fmt.Errorf("it has not applied entry %d yet", index)
	}
	c, err := r.cfg.Dir.State.Checkpoint()
	if err != nil {
		return err
	}
	r.cfg.Logger.Info("sending the state to repair a member", "to", to, "index", c.State.Index)
	stream := c.Reader(r.cfg.Dir.Identity.Cluster())
	_, err = io.CopyBuffer(w, r.cfg.Limit(ctx, stream), make([]byte, 256<<10))
	return errors.Join(err, stream.Close(), c.Close())
}
