package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file has the state of a cluster whose voters have yielded their votes.
//
// While the voters are fewer than autopilot.EnoughVoters, they act like members without a quorum. A
// write would be on too few disks. And new replicas that cannot reach so few members restore the
// archive without them, so a read might be stale, and an upload might fork the archive. The one
// difference is that their leader admits and promotes members, if the archive shows that no restore
// has taken place.
//
// The number of voters alone does not show this state, because a cluster may also be growing, or its
// leader may have another Config.Voters. So each voter has the mark datadir.FewVoters, which it gets
// from its leader before the demotions, or before its own promotion.

type fewVoters struct {
	changing wait.Lock // guards the next two fields, the mark and Standing.Yielded
	voters   int       // in the state
	markedAt uint64    // changes up to this index leave the mark alone

	// proof is the latest call of AutoRestore.CheckNotReplaced, or nil. members.mu guards it.
	proof *proof
}

// proof runs on its own goroutine, because a slow bucket outlasts the requests that need it.
type proof struct {
	done  chan struct{} // closed once the other fields are set
	err   error
	until time.Time // when the result is outdated
}

func (mgr *Manager) loadFewVoters() {
	table, _ := mgr.Table()                // Status reports an error
	last, _ := mgr.cfg.Dir.Log.LastIndex() // the log may have promotions from before the mark
	mgr.fewVoters = fewVoters{changing: wait.NewLock(), voters: table.Voters(), markedAt: last}
	mgr.markLocked(mgr.cfg.Dir.Marked(datadir.FewVoters))
}

// noteYield sets the mark for the configuration at index.
func (mgr *Manager) noteYield(index uint64) {
	f := &mgr.fewVoters
	f.changing.Lock()
	defer f.changing.Unlock()
	f.markedAt = index
	mgr.markLocked(mgr.settings.Restores)
}

// countVoters follows a change of the members. A later promotion that makes the voters enough removes the mark.
func (mgr *Manager) countVoters(table kv.Membership) {
	f := &mgr.fewVoters
	f.changing.Lock()
	defer f.changing.Unlock()
	ends := table.Index > f.markedAt && table.Voters() > f.voters && table.Voters() >= autopilot.EnoughVoters(mgr.cfg.Voters)
	f.voters = table.Voters()
	mgr.markLocked(mgr.cfg.Dir.Marked(datadir.FewVoters) && !ends)
}

func (mgr *Manager) markLocked(marked bool) {
	mgr.standing.change(func(s *autopilot.Standing) { s.Yielded = marked && mgr.settings.Restores })
	if marked == mgr.cfg.Dir.Marked(datadir.FewVoters) {
		return
	}
	if err := mgr.cfg.Dir.SetMark(datadir.FewVoters, marked); err != nil {
		mgr.cfg.Fatal(err)
	}
}

// tellOfYield gives another member the mark.
func (mgr *Manager) tellOfYield(ctx context.Context, table kv.Membership, x kv.Member) error {
	ctx, cancel := context.WithTimeout(ctx, mgr.timeout())
	defer cancel()
	_, err := mgr.Compare(ctx, x, &peerpb.CompareRequest{YieldedAt: table.Index})
	return err
}

// prepareVoter precedes each promotion.
func (mgr *Manager) prepareVoter(ctx context.Context, table kv.Membership, x kv.Member) error {
	if err := mgr.checkNotReplaced(ctx); err != nil || mgr.CheckMajority() == nil {
		return err
	}
	return mgr.tellOfYield(ctx, table, x)
}

// checkNotReplaced returns an error if this member leads too few voters, and must not gain a member
// or a voter. The caller must hold members.mu.
func (mgr *Manager) checkNotReplaced(ctx context.Context) error {
	if mgr.CheckMajority() == nil {
		return nil
	}
	if err := mgr.cfg.Unproven(); err != nil {
		return fmt.Errorf("%w: %v", kv.ErrUnsafeChange, err)
	}
	p, err := mgr.currentProof(), errors.New("it has not answered yet")
	wait.Pause(ctx, p.done, mgr.timeout())
	if p.ended() && time.Now().Before(p.until) {
		err = p.err
	}
	if err != nil {
		return fmt.Errorf("%w: too few members vote, and the archive must show that no restore has replaced them: %v", kv.ErrUnsafeChange, err)
	}
	return nil
}

// currentProof begins another proof if the latest one is outdated.
func (mgr *Manager) currentProof() *proof {
	if p := mgr.fewVoters.proof; p != nil && (!p.ended() || time.Now().Before(p.until)) {
		return p
	}
	p := &proof{done: make(chan struct{})}
	mgr.fewVoters.proof = p
	mgr.cfg.Go(func() {
		defer close(p.done)
		if p.until, p.err = mgr.cfg.AutoRestore.CheckNotReplaced(mgr.cfg.Ctx); p.err != nil {
			p.until = time.Now().Add(mgr.takes(timeouts.JoinAgain))
		}
	})
	return p
}

func (p *proof) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// HasFewVoters reports whether the cluster is in this state. raft counts by the newest configuration
// in its log, which may be neither applied nor committed.
func (mgr *Manager) HasFewVoters() bool {
	if !mgr.standing.get().Yielded {
		return false
	}
	applied, _ := mgr.Table()
	return mgr.cfg.Node.Raft() == nil || min(applied.Voters(), len(mgr.cfg.Node.Voters())) < autopilot.EnoughVoters(mgr.cfg.Voters)
}

// MayBeReplaced reports whether a restored cluster may have taken the place of this one, because it
// has few voters, or because of Config.Unproven.
func (mgr *Manager) MayBeReplaced() bool { return mgr.cfg.Unproven() != nil || mgr.HasFewVoters() }

// CheckMajority returns a kv.ErrNoLeader if this member must serve no calls because of
// MayBeReplaced. A follower leaves that decision to its leader, whose Config.Voters may be lower. It may
// lead a moment later, so a call must check again when it is served.
func (mgr *Manager) CheckMajority() error {
	if !mgr.MayBeReplaced() {
		return nil
	}
	if leader, _, self := mgr.cfg.Node.Leader(); leader != "" && !self {
		return nil
	}
	if err := mgr.cfg.Unproven(); err != nil {
		return fmt.Errorf("%w: %v", kv.ErrNoLeader, err)
	}
	return fmt.Errorf("%w: voters have stopped without successors, so calls wait until %d members vote", kv.ErrNoLeader, autopilot.EnoughVoters(mgr.cfg.Voters))
}

// MayHaveVanished reports whether another member has neither announced its stop, as Shutdown would,
// nor shown that it still runs. It asks that member only if there is no leader to take over.
func (mgr *Manager) MayHaveVanished(ctx context.Context, id string) bool {
	if mgr.peers.Get(id).Stopping {
		return false
	}
	leader, _, _ := mgr.cfg.Node.Leader()
	return leader != "" || !mgr.stillRuns(ctx, id)
}

// stillRuns reports whether the process of a member that the state records answers. A later one may
// have lost its directory.
func (mgr *Manager) stillRuns(ctx context.Context, id string) bool {
	m, listed := kv.Membership{Members: mgr.Members()}.Find(id)
	if !listed || mgr.conditionOf(ctx, m).Err != nil {
		return false
	}
	row, registered := mgr.cfg.Dir.State.Member(id)
	return registered && mgr.peers.Get(id).HasStart(row.Start)
}

// AwaitMajority waits while CheckMajority fails, until ctx or limit is done.
func (mgr *Manager) AwaitMajority(ctx, limit context.Context) error {
	for {
		err := mgr.CheckMajority()
		if err == nil {
			return nil
		}
		if wait.Pause(ctx, limit.Done(), mgr.takes(timeouts.PollWaiting)) != nil || limit.Err() != nil {
			return fmt.Errorf("%w (%w)", err, mgr.cfg.Node.Ended(ctx, limit))
		}
	}
}
