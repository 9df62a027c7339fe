package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// Ask asks the leader to make a change or to return the members. Changes are idempotent, so Ask
// retries until ctx is done. A conditional change is only retried if no earlier attempt can have
// had an effect.
func (g *Group) Ask(ctx context.Context, req *peerpb.ChangeRequest) (table kv.Membership, err error) {
	if err := g.check(req); err != nil {
		return table, wrap(kv.OutcomeNotDone, err)
	}
	toAny := req.GetKind() == peerpb.ChangeKind_CHANGE_TRANSFER && req.GetId() == ""
	asked := "" // the last leader that may have made the change
	maybe, err := g.cfg.Node.AtLeader(ctx, func(ctx context.Context, l consensus.Leader) (err error) {
		switch {
		case toAny && asked != "" && asked != l.ID:
			return nil // an earlier attempt succeeded; another would make the new leader transfer leadership too
		case l.Self:
			table, err = g.members.change(ctx, req)
		default:
			var resp *peerpb.ChangeResponse
			resp, err = g.cfg.Peers.Change(ctx, l.ID, l.Addr, req)
			table = TableOf(resp)
		}
		if asked != "" && req.GetKind() == peerpb.ChangeKind_CHANGE_REMOVE && errors.Is(err, kv.ErrMemberNotFound) {
			req = &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_MEMBERS} // an earlier attempt has removed the member
		}
		if kv.OutcomeOf(err) != kv.OutcomeNotDone {
			asked = l.ID
		}
		return err
	}, func(err error) bool {
		return asked != "" && req.GetConditional() || req.GetKind() != peerpb.ChangeKind_CHANGE_MEMBERS && !retriable(err)
	})
	if why := transport.RefusedAs(err); why != nil {
		err = fmt.Errorf("%w accepts requests from %s: %v", kv.ErrNoLeader, g.cfg.ID, why)
	}
	switch {
	case err == nil:
		return table, nil
	case maybe:
		return table, wrap(kv.OutcomeUnknown, err)
	}
	return table, wrap(kv.OutcomeNotDone, err)
}

// retriable reports whether a retry may succeed, perhaps with another leader.
func retriable(err error) bool {
	if transport.RefusedAs(err) != nil {
		return true // either the leader rejects this member's identity, or another member is using the leader's address
	}
	for _, final := range []error{kv.ErrInvalidArgument, kv.ErrConflict, kv.ErrMemberNotFound, kv.ErrUnsafeChange, kv.ErrRemoved, kv.ErrStaleIdentity, kv.ErrWrongCluster,
		kv.ErrFormatTooNew, kv.ErrUpgradeNeeded} {
		if errors.Is(err, final) {
			return false
		}
	}
	return true
}

// check validates a request. Joins are checked later.
func (g *Group) check(req *peerpb.ChangeRequest) error {
	switch kind := req.GetKind(); {
	case req.Join != nil, kind == peerpb.ChangeKind_CHANGE_MEMBERS, kind == peerpb.ChangeKind_CHANGE_TRANSFER && req.GetId() == "":
		return nil
	case kind == peerpb.ChangeKind_CHANGE_UPGRADE:
		return nil
	case kind == peerpb.ChangeKind_CHANGE_ADD_NONVOTER, kind == peerpb.ChangeKind_CHANGE_ADD_VOTER:
		if g.cfg.Addr == "" {
			return fmt.Errorf("%w: this store has no Addr, so other members could not reach it", kv.ErrInvalidConfig)
		}
		if err := g.checkAddrOf(req.GetId(), req.GetAddr()); err != nil {
			return err
		}
	}
	if err := peerlist.CheckID(req.GetId()); err != nil {
		return fmt.Errorf("%w: %w", kv.ErrInvalidArgument, err)
	}
	return nil
}

// members changes the cluster's members while this member is the leader, one change at a time.
type members struct {
	g  *Group
	mu wait.Lock // held during a change
}

func newMembers(g *Group) *members { return &members{g: g, mu: wait.NewLock()} }

// notYet means that a change has to wait, for example until a member has caught up.
type notYet struct{ why string }

func (e notYet) Error() string { return e.why }

// change serves a request that has reached the leader. It returns shortly before ctx expires, so
// that the caller still learns why the change has not been made.
func (m *members) change(ctx context.Context, req *peerpb.ChangeRequest) (kv.Membership, error) {
	var patience <-chan time.Time
	if end, ok := ctx.Deadline(); ok {
		t := time.NewTimer(time.Until(end) - m.g.cfg.ElectionTimeout/4)
		defer t.Stop()
		patience = t.C
	}
	retry := 10 * time.Millisecond
	if req.GetKind() == peerpb.ChangeKind_CHANGE_UPGRADE { // each attempt asks all members
		retry = m.g.cfg.ElectionTimeout / 8
	}
	tick := time.NewTicker(retry)
	defer tick.Stop()
	conditional := req.GetConditional()
	begun := false // an earlier step has already added the member, which will become a voter later
	for {
		table, err := m.step(ctx, req, conditional)
		wait, isWait := errors.AsType[notYet](err)
		if !isWait {
			return table, m.since(begun, err)
		}
		begun = req.GetKind() == peerpb.ChangeKind_CHANGE_ADD_VOTER
		conditional = false // the condition was met when the change began
		select {
		case <-tick.C:
		case <-patience:
			return table, m.since(begun, m.not(fmt.Errorf("%w: %s", kv.ErrUnsafeChange, wait.why)))
		case <-ctx.Done():
			return table, m.since(begun, m.not(kv.Ended(ctx)))
		case <-m.g.cfg.Ctx.Done():
			return table, m.since(begun, m.not(kv.ErrClosed))
		}
	}
}

// since turns OutcomeNotDone into OutcomeUnknown if an earlier step of the same change has already
// taken effect.
func (m *members) since(begun bool, err error) error {
	if begun && err != nil && kv.OutcomeOf(err) == kv.OutcomeNotDone {
		return wrap(kv.OutcomeUnknown, err)
	}
	return err
}

// step carries out as much of the change as is currently possible.
func (m *members) step(ctx context.Context, req *peerpb.ChangeRequest, conditional bool) (kv.Membership, error) {
	if req.Join != nil {
		return m.join(ctx, req.Join)
	}
	if err := m.lock(ctx); err != nil {
		return kv.Membership{}, err
	}
	defer m.unlock()
	table, err := m.table(ctx)
	if err != nil {
		return kv.Membership{}, m.not(err)
	}
	if conditional && req.GetIfIndex() != table.Index {
		return table, m.not(fmt.Errorf("%w: the members were last changed at index %d, not %d", kv.ErrConflict, table.Index, req.GetIfIndex()))
	}
	switch req.GetKind() {
	case peerpb.ChangeKind_CHANGE_MEMBERS:
		return table, nil
	case peerpb.ChangeKind_CHANGE_ADD_NONVOTER:
		if req.GetSpare() && m.g.Format() < command.Format2 { // releases of format 1 must not see the command
			return table, m.not(kv.ErrUpgradeNeeded)
		}
		if table, err = m.add(ctx, table, req.GetId(), req.GetAddr(), nil, false); err != nil || !req.GetSpare() {
			return table, err
		}
		return table, m.since(true, m.markSpare(ctx, req.GetId(), ""))
	case peerpb.ChangeKind_CHANGE_ADD_VOTER:
		return m.addVoter(ctx, table, req.GetId(), req.GetAddr())
	case peerpb.ChangeKind_CHANGE_PROMOTE:
		return m.promote(ctx, table, req.GetId())
	case peerpb.ChangeKind_CHANGE_REMOVE:
		return m.remove(ctx, table, req.GetId())
	case peerpb.ChangeKind_CHANGE_TRANSFER:
		return table, m.transfer(ctx, table, req.GetId())
	case peerpb.ChangeKind_CHANGE_UPGRADE:
		return table, m.upgrade(ctx, table, kv.Format(req.GetFormat()), req.GetAutomatic())
	}
	return table, m.not(fmt.Errorf("%w: unknown kind of change %v", kv.ErrInvalidArgument, req.GetKind()))
}

// lock waits until no other change is in progress.
func (m *members) lock(ctx context.Context) error {
	select {
	case m.mu <- struct{}{}:
		return nil
	case <-ctx.Done():
		return m.not(kv.Ended(ctx))
	case <-m.g.cfg.Ctx.Done():
		return m.not(kv.ErrClosed)
	}
}

func (m *members) unlock() { m.mu.Unlock() }

// not marks err as the outcome of a change that had no effect.
func (m *members) not(err error) error { return wrap(kv.OutcomeNotDone, err) }

// table returns the committed members and the index of the configuration's log entry. It cannot ask
// raft for this index, because GetConfiguration().Index() always returns 0.
func (m *members) table(ctx context.Context) (kv.Membership, error) {
	if m.g.cfg.Node.Raft().State() != raft.Leader {
		return kv.Membership{}, kv.ErrNoLeader
	}
	if err := m.g.cfg.Node.Barrier(ctx, m.g.cfg.Ctx); err != nil {
		return kv.Membership{}, err
	}
	return m.g.Table()
}

// propose asks raft to append a new configuration, and waits for this member to apply it.
func (m *members) propose(ctx context.Context, change func(r *raft.Raft) raft.IndexFuture) (kv.Membership, error) {
	index, err := m.g.cfg.Node.Propose(ctx, change)
	if err == nil {
		err = m.g.cfg.Node.WaitApplied(ctx, m.g.cfg.Ctx, index)
	}
	if err != nil {
		return kv.Membership{}, err
	}
	return m.g.Table()
}

// admit makes the state machine accept a directory for a member ID. If incarnation is nil, it
// accepts the first directory that uses the ID.
func (m *members) admit(ctx context.Context, id string, incarnation []byte, fresh, promote bool) error {
	op := &command.Op{Kind: command.Admit, Member: []byte(id), Promote: promote, Fresh: fresh}
	if incarnation != nil && copy(op.Incarnation[:], incarnation) != len(op.Incarnation) {
		return m.not(fmt.Errorf("%w: the incarnation ID must be 16 bytes long, not %d", kv.ErrInvalidArgument, len(incarnation)))
	}
	a := m.g.cfg.Node.Submit(ctx, command.Alone(op))
	if a.Err != nil {
		return a.Err
	}
	switch a.Result.Ops[0].Status {
	case command.OK:
		return nil
	case command.OtherIdentity:
		return m.not(fmt.Errorf("%w: %s is registered with a different directory; if that directory is lost, remove %s from the cluster before adding it again", kv.ErrStaleIdentity, id, id))
	}
	return m.not(fmt.Errorf("%w: member %s was not admitted", kv.ErrInvalidArgument, id))
}

// maxMembers limits the number of members. Every member costs the leader connections, goroutines
// and log entries, even if it was never started.
const maxMembers = 100

// add adds a non-voter, unless it is already a member.
func (m *members) add(ctx context.Context, table kv.Membership, id, addr string, incarnation []byte, promote bool) (kv.Membership, error) {
	for _, x := range table.Members {
		switch {
		case x.ID == id && x.Addr == addr && (promote || x.Nonvoter && !m.toBeVoter(id)):
			return table, nil
		case x.ID == id && x.Addr == addr:
			return table, m.not(fmt.Errorf("%w: %s is already a voter, or will become one", kv.ErrConflict, id))
		case x.ID == id:
			return table, m.not(fmt.Errorf("%w: %s is already a member at %s; to change its address, restart it with the new one", kv.ErrConflict, id, x.Addr))
		case x.Addr == addr:
			return table, m.not(fmt.Errorf("%w: %s is already the address of %s", kv.ErrConflict, addr, x.ID))
		}
	}
	if len(table.Members) >= maxMembers {
		return table, m.not(fmt.Errorf("%w: the cluster has %d members, which is the limit", kv.ErrUnsafeChange, len(table.Members)))
	}
	if err := m.admit(ctx, id, incarnation, true, promote); err != nil {
		return table, err
	}
	return m.propose(ctx, func(r *raft.Raft) raft.IndexFuture {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), table.Index, consensus.EnqueueTimeout)
	})
}

// toBeVoter reports whether a non-voter will be promoted as soon as it has caught up.
func (m *members) toBeVoter(id string) bool {
	known, _ := m.g.cfg.Dir.State.Member(id)
	return known.Promote
}

// addVoter adds a non-voter and waits for it to become a voter.
func (m *members) addVoter(ctx context.Context, table kv.Membership, id, addr string) (kv.Membership, error) {
	if x, in := table.Find(id); in && x.Addr == addr && !x.Nonvoter {
		return table, nil
	} else if !in {
		hctx, cancel := context.WithTimeout(ctx, m.g.cfg.ElectionTimeout)
		who, _, err := m.g.cfg.Peers.Hello(hctx, addr)
		for pause := m.g.cfg.ElectionTimeout / 10; err != nil && !wireerr.Answered(err) && hctx.Err() == nil; { // it may have just been started
			wait.Pause(hctx, nil, pause)
			if again, _, againErr := m.g.cfg.Peers.Hello(hctx, addr); againErr == nil {
				who, err = again, nil
			}
		}
		cancel()
		switch {
		case err != nil:
			return table, m.not(fmt.Errorf("%w: %s is unreachable at %s: %v", kv.ErrUnsafeChange, id, addr, err))
		case who.From != id:
			return table, m.not(fmt.Errorf("%w: the member at %s has ID %q, not %q", kv.ErrUnsafeChange, addr, who.From, id))
		case who.Cluster != [16]byte{} && who.Cluster != m.g.Cluster():
			return table, m.not(fmt.Errorf("%w: %s at %s belongs to another cluster", kv.ErrWrongCluster, id, addr))
		}
		if err := m.g.checkRelease(id, who.Release); err != nil {
			return table, m.not(err)
		}
		if table, err = m.add(ctx, table, id, addr, who.Incarnation[:], true); err != nil {
			return table, err
		}
	} else if x.Addr != addr {
		return m.add(ctx, table, id, addr, nil, true) // returns the reason for the conflict
	} else if !m.toBeVoter(id) {
		if err := m.admit(ctx, id, nil, false, true); err != nil {
			return table, err
		}
	}
	table, err := m.promote(ctx, table, id)
	if _, isWait := errors.AsType[notYet](err); isWait {
		return table, err
	}
	return table, m.since(true, err) // the member will still become a voter later
}

// join admits a directory that asks to join, provided that an operator has added its ID. With
// Config.AdmitAll, any directory may join, because its owner could also call AddVoter.
func (m *members) join(ctx context.Context, req *peerpb.JoinRequest) (kv.Membership, error) {
	if peerlist.CheckID(req.GetId()) != nil || peerlist.CheckAddr(req.GetAddr()) != nil || len(req.GetIncarnation()) != 16 {
		return kv.Membership{}, m.not(fmt.Errorf("%w: malformed join request from %q at %q", kv.ErrInvalidArgument, req.GetId(), req.GetAddr()))
	}
	if err := m.lock(ctx); err != nil {
		return kv.Membership{}, err
	}
	defer m.unlock()
	table, err := m.table(ctx)
	if err != nil {
		return table, m.not(err)
	}
	if err := m.g.checkRelease(req.GetId(), transport.Release{Format: kv.Format(req.GetFormat())}); err != nil {
		return table, m.not(err)
	}
	if err := m.g.checkAddrOf(req.GetId(), req.GetAddr()); err != nil {
		return table, m.not(err)
	}
	if _, in := table.Find(req.GetId()); !in {
		if !m.g.cfg.AdmitAll {
			// A certificate proves who the caller is, but not that it may vote in this cluster.
			return table, m.not(fmt.Errorf("%w: %s at %s: an operator must add it first, with AddVoter or AddNonvoter", kv.ErrMemberNotFound, req.GetId(), req.GetAddr()))
		}
		return m.add(ctx, table, req.GetId(), req.GetAddr(), req.GetIncarnation(), true)
	}
	// An operator or an earlier attempt has already added the member.
	if err := m.admit(ctx, req.GetId(), req.GetIncarnation(), false, false); err != nil {
		return table, err
	}
	m.g.peers.foundAt(req.GetId(), req.GetAddr())
	return table, nil
}

// promote turns a non-voter into a voter once it has caught up.
func (m *members) promote(ctx context.Context, table kv.Membership, id string) (kv.Membership, error) {
	x, in := table.Find(id)
	switch {
	case !in:
		return table, m.not(fmt.Errorf("%w: %q", kv.ErrMemberNotFound, id))
	case !x.Nonvoter:
		return table, nil
	}
	why := m.lacks(id)
	if why == "" {
		m.g.conditionOf(ctx, x) // its last report may be several election timeouts old
		why = m.lacks(id)
	}
	if why != "" {
		return table, notYet{fmt.Sprintf("%s cannot become a voter yet: %s", id, why)}
	}
	if err := m.keepsQuorum(ctx, table, id, ""); err != nil {
		return table, err
	}
	return m.propose(ctx, func(r *raft.Raft) raft.IndexFuture {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(x.Addr), table.Index, consensus.EnqueueTimeout)
	})
}

// lacks returns why a member cannot become a voter yet, or "" if it can. A voter must be
// responding, must have registered its directory, must have been up to date for a while, and must be fit.
func (m *members) lacks(id string) string {
	n, now, timeout := m.g.peers.get(id), time.Now(), m.g.cfg.ElectionTimeout
	last := m.g.cfg.Node.Raft().LastIndex()
	switch {
	case n.contact.IsZero() || n.err != nil && now.Sub(n.contact) > timeout:
		return fmt.Sprintf("it is unreachable: %v", n.err)
	case !m.g.knownStart(id):
		return "it has not registered yet"
	case n.caughtUp.IsZero():
		return fmt.Sprintf("it still lacks %d of %d log entries", last-min(n.matched, last), last)
	case now.Sub(n.caughtUp) < 2*timeout:
		return "it has only just caught up"
	}
	if err := unfit(n.condition, condition.Grade.MayBePromoted); err != nil {
		return err.Error()
	}
	return ""
}

// remove removes a member.
func (m *members) remove(ctx context.Context, table kv.Membership, id string) (kv.Membership, error) {
	x, in := table.Find(id)
	if !in {
		return table, m.not(fmt.Errorf("%w: %q", kv.ErrMemberNotFound, id))
	}
	if !x.Nonvoter {
		if err := m.keepsQuorum(ctx, table, "", id); err != nil {
			return table, err
		}
	}
	if id == m.g.cfg.ID {
		// The new leader will make the change. A leader that removed itself could not wait for the
		// outcome.
		if err := m.transfer(ctx, table, ""); err != nil {
			return table, m.not(err) // the outcome of the removal, not of the transfer
		}
		return table, m.not(kv.ErrNoLeader)
	}
	return m.propose(ctx, func(r *raft.Raft) raft.IndexFuture {
		return r.RemoveServer(raft.ServerID(id), table.Index, consensus.EnqueueTimeout)
	})
}

// keepsQuorum returns an error unless a majority of the voters that the cluster will have after the
// change are responding and have caught up. A voter that the change adds must be among them.
func (m *members) keepsQuorum(ctx context.Context, table kv.Membership, added, removed string) error {
	var after []kv.Member
	for _, x := range table.Members {
		if x.ID != removed && (!x.Nonvoter || x.ID == added) {
			after = append(after, x)
		}
	}
	if len(after) == 0 {
		return m.not(fmt.Errorf("%w: %s is the last voter", kv.ErrUnsafeChange, removed))
	}
	ctx, cancel := context.WithTimeout(ctx, m.g.cfg.ElectionTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(after), func(x kv.Member) bool { return x.ID == m.g.cfg.ID })
	down, awaited := map[string]error{}, map[string]bool{}
	for _, x := range others {
		awaited[x.ID] = true
	}
	for x, err := range wait.Each(others, func(x kv.Member) error { return m.upToDate(ctx, x) }) {
		if err != nil {
			down[x.ID] = err
		} else if delete(awaited, x.ID); len(after)-len(awaited) > len(after)/2 && !awaited[added] {
			cancel() // the others make no difference
		}
	}
	if err := down[added]; added != "" && err != nil {
		return m.not(fmt.Errorf("%w: %s is unreachable: %v", kv.ErrUnsafeChange, added, err))
	}
	if up := len(after) - len(down); up <= len(after)/2 {
		return m.not(fmt.Errorf("%w: the cluster would have %d voters, but only %d are up to date; errors from the others: %v", kv.ErrUnsafeChange, len(after), up, down))
	}
	return nil
}

// upToDate waits until a member answers and has caught up. One that is far behind or is receiving a snapshot cannot
// confirm new entries yet.
func (m *members) upToDate(ctx context.Context, x kv.Member) error {
	err := m.reach(ctx, x)
	for err == nil && m.g.peers.get(x.ID).caughtUp.IsZero() {
		if wait.Pause(ctx, nil, m.g.cfg.ElectionTimeout/100); ctx.Err() != nil {
			err = errors.New("it has not caught up")
		}
	}
	return err
}

// reach asks a member until it answers or ctx is done. The first request to a member that has just been
// restarted may still use the old connection.
func (m *members) reach(ctx context.Context, x kv.Member) (first error) {
	for {
		_, _, err := m.g.cfg.Peers.Confirm(ctx, x.ID, x.Addr, m.g.cfg.Node.Raft().CurrentTerm())
		if err == nil || wireerr.Answered(err) {
			return err
		}
		first = cmp.Or(first, err)
		if wait.Pause(ctx, nil, m.g.cfg.ElectionTimeout/10); ctx.Err() != nil {
			return first
		}
	}
}

// transfer makes another voter the leader. The transfer may still happen after an error, because
// the other member may have received the request to start an election.
func (m *members) transfer(ctx context.Context, table kv.Membership, to string) error {
	if to == m.g.cfg.ID {
		return nil
	}
	x, in := table.Find(to)
	switch {
	case to == "" && table.Voters() < 2:
		return m.not(fmt.Errorf("%w: there is no other voter", kv.ErrUnsafeChange))
	case to != "" && !in:
		return m.not(fmt.Errorf("%w: %q", kv.ErrMemberNotFound, to))
	case to != "" && x.Nonvoter:
		return m.not(fmt.Errorf("%w: %s is not a voter", kv.ErrInvalidArgument, to))
	}
	// Do not transfer leadership to an unreachable member, because a failed transfer may block the
	// next one in raft.
	if m.g.peers.get(to).err != nil {
		cctx, cancel := context.WithTimeout(ctx, m.g.cfg.ElectionTimeout)
		err := m.reach(cctx, x)
		cancel()
		if err != nil {
			return m.not(fmt.Errorf("%w: %s is unreachable: %v", kv.ErrUnsafeChange, to, err))
		}
	}
	if to == "" {
		x = m.g.Successor()
	} else if err := unfit(m.g.conditionOf(ctx, x).Condition, condition.Grade.MayLead); err != nil {
		return m.not(fmt.Errorf("%w: %s cannot lead: %v", kv.ErrUnsafeChange, to, err))
	}
	select {
	case err := <-m.g.cfg.Node.HandOver(x.ID, x.Addr):
		switch {
		case errors.Is(err, kv.ErrNoLeader):
			return m.not(err) // there may soon be a new leader
		case err != nil:
			return wrap(kv.OutcomeUnknown, fmt.Errorf("%w: leadership transfer failed: %v", kv.ErrUnsafeChange, err))
		}
	case <-ctx.Done():
		return wrap(kv.OutcomeUnknown, kv.Ended(ctx))
	case <-m.g.cfg.Ctx.Done():
		return wrap(kv.OutcomeUnknown, kv.ErrClosed)
	}
	return m.succeeded(ctx)
}

// succeeded waits until this member knows the new leader.
func (m *members) succeeded(ctx context.Context) error {
	for {
		leadership := m.g.cfg.Node.Leadership()
		if id, _, self := m.g.cfg.Node.Leader(); id != "" && !self {
			return nil
		}
		select {
		case <-leadership.Done():
		case <-ctx.Done():
			return wrap(kv.OutcomeUnknown, kv.Ended(ctx))
		case <-m.g.cfg.Ctx.Done():
			return wrap(kv.OutcomeUnknown, kv.ErrClosed)
		}
	}
}

// checkAddrOf is like CheckNewAddr, but accepts the address that the member already has.
func (g *Group) checkAddrOf(id, addr string) error {
	for _, m := range g.cfg.Node.Configuration().Servers {
		if string(m.ID) == id && string(m.Address) == addr {
			return nil
		}
	}
	if err := peerlist.CheckNewAddr(addr, g.cfg.OwnDial); err != nil {
		return fmt.Errorf("%w: %w", kv.ErrInvalidArgument, err)
	}
	return nil
}
