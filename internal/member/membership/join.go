package membership

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file asks a cluster to add this member. admission.go is the leader's side.

const notJoined = "could not join the cluster"

func (g *Group) joinRequest(incarnation [16]byte) *peerpb.JoinRequest {
	token := g.cfg.Dir.Identity.Token()
	return &peerpb.JoinRequest{Token: token[:], Id: g.cfg.ID, Addr: g.Addr(), Incarnation: incarnation[:],
		Format: uint32(g.cfg.Release.Format), Managed: g.cfg.Voters > 0}
}

// askToJoin uses a short timeout, because the next member may respond sooner.
func (g *Group) askToJoin(addr string, req *peerpb.JoinRequest) (transport.Identity, *peerpb.JoinResponse, error) {
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, max(4*g.cfg.ElectionTimeout, 2*time.Second))
	defer cancel()
	return g.cfg.Peers.Join(ctx, addr, req)
}

// join asks the members at these addresses to add this empty member.
func (s *discovery) join(addrs []string) {
	g := s.g
	req, waits := g.joinRequest(g.cfg.Dir.Identity.Claim().Incarnation), g.cfg.Wait || g.cfg.Voters > 0
	var failed error
	for _, addr := range addrs {
		if addr == g.Addr() {
			continue
		}
		id, resp, err := g.askToJoin(addr, req)
		if err == nil {
			err = g.adopt(id, resp)
		}
		switch {
		case err == nil:
			g.cfg.Failing.Report(notJoined, nil)
			g.waitFor(nil)
			return
		case g.cfg.Ctx.Err() != nil:
			return
		case errors.Is(err, kv.ErrStaleIdentity) && waits:
			// The member has lost its disk and was started as usual. It joins once an operator has removed it.
			// Each attempt costs the cluster a log entry.
			g.cfg.Failing.Report(notJoined, err)
			g.notAdmitted(err)
			wait.Pause(g.cfg.Ctx, nil, 2*g.cfg.ElectionTimeout)
			return
		case errors.Is(err, kv.ErrStaleIdentity):
			g.refuse(err)
			return
		case errors.Is(err, kv.ErrConflict) && g.cfg.Voters > 0: // its address may become free
		case errors.Is(err, kv.ErrWrongCluster), errors.Is(err, kv.ErrInvalidArgument), errors.Is(err, kv.ErrConflict), errors.Is(err, kv.ErrFormatTooNew):
			g.cfg.Fatal(fmt.Errorf("join %s: %w", addr, err))
			return
		}
		if waits { // the peer's entry is for the outcome of Hello
			g.notAdmitted(err)
		} else {
			g.peers.note(addr, err)
		}
		failed = errors.Join(failed, fmt.Errorf("%s: %w", addr, err))
		if errors.Is(err, kv.ErrUnsafeChange) { // from the leader, so the others would say the same
			break
		}
	}
	g.cfg.Failing.Report(notJoined, failed)
}

// adopt records that this member has joined a cluster.
func (g *Group) adopt(from transport.Identity, resp *peerpb.JoinResponse) error {
	var cluster [16]byte
	if len(resp.GetCluster()) != len(cluster) {
		return fmt.Errorf("the cluster ID in the response must be 16 bytes long, not %d", len(resp.GetCluster()))
	}
	copy(cluster[:], resp.GetCluster())
	if err := g.cfg.Dir.Identity.Join(cluster, from.Lineage, resp.GetIndex()); err != nil {
		g.cfg.Fatal(err)
		return err
	}
	g.joined(from, resp)
	return nil
}

func (g *Group) joined(from transport.Identity, resp *peerpb.JoinResponse) {
	g.introduce()
	for _, m := range resp.GetMembers() {
		if m.GetId() != g.cfg.ID {
			g.peers.foundAt(m.GetId(), m.GetAddr())
		}
	}
	g.cfg.Logger.Info("joined the cluster", "through", from.From, "members", len(resp.GetMembers()))
}

// rejoin asks the cluster to add this directory again, under a new incarnation. The directory keeps its data: the leader
// first checks that its own history contains all of it, and the member then catches up like any other that was away.
func (s *discovery) rejoin() {
	g := s.g
	if g.Lineage() == [16]byte{} && !g.blank() {
		g.refuse(*g.eligibility.out.Load())
		return
	}
	req, err := s.returnRequest()
	if err != nil {
		g.notRejoined(err)
		return
	}
	kin := slices.DeleteFunc(s.withLeaders(s.hello()), func(x greeting) bool { return !g.related(x.id) || x.resp.GetLeaderId() == "" })
	err = errors.New("no leader answers")
	for _, x := range kin {
		if x.resp.GetLeaderId() == x.id.From && g.ask(x.id.From, x.addr) == nil && g.works() { // the refusal was a mistake
			s.rejoined()
			return
		}
		var from transport.Identity
		var resp *peerpb.JoinResponse
		if from, resp, err = g.askToJoin(x.addr, req); g.cfg.Ctx.Err() != nil {
			return
		}
		switch {
		case err == nil:
			if err := g.cfg.Dir.Identity.Rejoin(s.incarnation, resp.GetIndex()); err != nil {
				g.cfg.Fatal(err)
				return
			}
			g.joined(from, resp)
			s.rejoined()
		case errors.Is(err, kv.ErrRemoved):
			g.refuse(err)
		case errors.Is(err, kv.ErrFutureRevision):
			g.cfg.Fatal(g.cfg.Dir.RecordDiverged(withoutOutcome(err).Error()))
		case errors.Is(err, kv.ErrCompacted):
			g.cfg.Fatal(fmt.Errorf("%w: the directory is too old to prove that the cluster has all its data (%v); empty it, and the member joins by itself",
				kv.ErrStaleIdentity, withoutOutcome(err)))
		default:
			continue
		}
		return
	}
	g.notRejoined(err)
}

// returnRequest uses the same incarnation until it has joined, so that the leader recognizes a retry.
func (s *discovery) returnRequest() (*peerpb.JoinRequest, error) {
	g := s.g
	if s.incarnation == [16]byte{} {
		rand.Read(s.incarnation[:])
	}
	req, lineage := g.joinRequest(s.incarnation), g.Lineage()
	if lineage == [16]byte{} {
		return req, nil // like an empty directory
	}
	req.Return = &peerpb.Return{Lineage: lineage[:], Since: g.cfg.Dir.Identity.Claim().Since}
	landmark, err := g.cfg.Dir.State.Landmark()
	if grade, _ := g.cfg.Dir.Grade(); !grade.MayApply() || err != nil && !grade.MaySend() {
		return req, nil // the repair keeps a damaged state if that may be needed
	}
	req.Return.Landmark = landmark
	return req, err
}

func (s *discovery) rejoined() {
	s.incarnation, s.ruled = [16]byte{}, stay
	s.g.eligibility.accused.Store(false)
	s.g.eligibility.setOut(nil)
	s.g.refused.Store(nil)
	s.g.cfg.Failing.Report(notJoined, nil)
	s.g.cfg.Reopen()
}

func (g *Group) notRejoined(err error) {
	err = withoutOutcome(err)
	g.refused.Store(&err)
	g.cfg.Failing.Report(notJoined, err)
}

// Pending returns why a member that belongs to a cluster serves no writes yet, or nil. It wraps no other error.
func (g *Group) Pending() error {
	if g.eligibility.out.Load() != nil {
		return fmt.Errorf("the directory of %s is outdated, and has not joined again yet: %v", g.cfg.ID, cmp.Or(g.Refused(), errors.New("it is asking the leader")))
	}
	return g.lacksVoters()
}
