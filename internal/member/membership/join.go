package membership

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file asks a cluster to add this member. admission.go is the leader's side.

const notJoined = "could not join the cluster"

func (mgr *Manager) joinRequest(incarnation [16]byte) *peerpb.JoinRequest {
	token := mgr.cfg.Dir.Identity.Token()
	return &peerpb.JoinRequest{Token: token[:], Id: mgr.cfg.ID, Addr: mgr.Addr(), Incarnation: incarnation[:],
		Format: uint32(mgr.cfg.Release.Format), Managed: mgr.cfg.Voters > 0, Names: mgr.environment.namesToJoin()}
}

// askToJoin uses a short timeout, because the next member may respond sooner.
func (mgr *Manager) askToJoin(addr string, req *peerpb.JoinRequest) (transport.Identity, *peerpb.JoinResponse, error) {
	ctx, cancel := context.WithTimeout(mgr.cfg.Ctx, max(timeouts.JoinRequest.Of(mgr.timeout()), 2*time.Second))
	defer cancel()
	return mgr.cfg.Peers.Join(ctx, addr, req)
}

var errNotAdmitted = errors.New("the cluster exists already, and has not admitted this member yet")

// notAdmitted records why an attempt to join has failed. It does not wrap err, because calls on
// this member must not match another member's error.
func (s *discovery) notAdmitted(err error) {
	s.mgr.standing.change(func(st *autopilot.Standing) { st.Waits, st.JoinErr = fmt.Errorf("%w: %v", errNotAdmitted, err), err })
}

// join asks the members at these addresses to add this empty member, unless it is unclear which
// cluster is the right one.
func (s *discovery) join(addrs []string, unclear error) {
	mgr := s.mgr
	if unclear != nil {
		mgr.waitFor(unclear)
		return
	}
	if mgr.settings.Search != autopilot.ByAddress && !errors.Is(mgr.standing.get().Waits, errNotAdmitted) {
		mgr.waitFor(nil) // from here on, notJoined logs what fails
		mgr.standing.change(func(st *autopilot.Standing) { st.Waits = errNotAdmitted })
	}
	req, waits := mgr.joinRequest(mgr.cfg.Dir.Identity.Recorded().Incarnation), mgr.cfg.Wait || mgr.cfg.Voters > 0
	var failed error
	for _, addr := range addrs {
		if addr == mgr.Addr() {
			continue
		}
		id, resp, err := mgr.askToJoin(addr, req)
		if err == nil {
			err = s.adopt(id, resp)
		}
		switch {
		case err == nil:
			mgr.cfg.Failing.Report(notJoined, nil)
			mgr.waitFor(nil)
			return
		case mgr.cfg.Ctx.Err() != nil:
			return
		case errors.Is(err, kv.ErrStaleIdentity) && waits:
			// The member has lost its disk and was started as usual. It joins once an operator has
			// removed it. Each attempt costs the cluster a log entry. A list stays in the
			// configuration, so a supervisor may start the member before that removal. With Join,
			// the member stops instead.
			mgr.cfg.Failing.Report(notJoined, err)
			s.notAdmitted(err)
			wait.Pause(mgr.cfg.Ctx, nil, mgr.takes(timeouts.JoinAgain))
			return
		case errors.Is(err, kv.ErrStaleIdentity):
			mgr.refuse(err)
			return
		case errors.Is(err, kv.ErrConflict) && mgr.cfg.Voters > 0: // its address may become free
		case errors.Is(err, kv.ErrWrongCluster), errors.Is(err, kv.ErrInvalidArgument), errors.Is(err, kv.ErrConflict), errors.Is(err, kv.ErrFormatTooNew):
			mgr.cfg.Fatal(fmt.Errorf("join %s: %w", addr, err))
			return
		}
		if waits { // the peer's entry is for the outcome of Hello
			s.notAdmitted(err)
		} else {
			mgr.note(addr, err)
		}
		failed = errors.Join(failed, fmt.Errorf("%s: %w", addr, err))
		if errors.Is(err, kv.ErrUnsafeChange) { // from the leader, so the others would say the same
			break
		}
	}
	mgr.cfg.Failing.Report(notJoined, failed)
}

// adopt records that this member has joined a cluster.
func (s *discovery) adopt(from transport.Identity, resp *peerpb.JoinResponse) error {
	mgr := s.mgr
	var cluster [16]byte
	if len(resp.GetCluster()) != len(cluster) {
		return fmt.Errorf("the cluster ID in the response must be 16 bytes long, not %d", len(resp.GetCluster()))
	}
	copy(cluster[:], resp.GetCluster())
	err := mgr.gate.close()
	if err == nil && resp.GetAwaitsVoters() && mgr.cfg.Voters > 0 {
		err = mgr.awaitAllVoters()
	}
	if err == nil {
		err = mgr.saveAddresses(membersOf(resp.GetMembers()))
	}
	if err == nil {
		err = mgr.cfg.Dir.Identity.Join(cluster, from.Lineage, resp.GetIndex())
	}
	if err != nil {
		mgr.cfg.Fatal(err)
		return err
	}
	s.joined(from, resp)
	return nil
}

func (s *discovery) joined(from transport.Identity, resp *peerpb.JoinResponse) {
	mgr := s.mgr
	mgr.hasAddressFile.Store(true)
	mgr.trustAddresses(membersOf(resp.GetMembers()))
	mgr.introduce() // lets the members in, so their addresses must be known
	mgr.cfg.Logger.Info("joined the cluster", "through", from.From, "members", len(resp.GetMembers()))
}

// rejoin asks the cluster to add this directory again, under a new incarnation. The directory keeps
// its data: the leader first checks that its own history contains all of it, and the member then
// catches up like any other that was away.
//
// The directory's log is a prefix of the history, so only its promises are void.
func (s *discovery) rejoin(peers []autopilot.PeerInfo) {
	mgr := s.mgr
	req, err := s.returnRequest()
	if err != nil {
		s.notRejoined(err)
		return
	}
	err = errors.New("no leader answers")
	for _, p := range peers {
		if p.Leader.ID == p.ID && mgr.ask(p.ID, p.At) == nil && mgr.works() { // the refusal was a mistake
			s.rejoined()
			return
		}
		var from transport.Identity
		var resp *peerpb.JoinResponse
		from, resp, err = mgr.askToJoin(p.At, req)
		if mgr.cfg.Ctx.Err() != nil {
			return
		}
		switch {
		case err == nil:
			if err = errors.Join(mgr.gate.close(), mgr.saveAddresses(membersOf(resp.GetMembers()))); err == nil {
				err = mgr.cfg.Dir.Identity.Rejoin(s.incarnation, resp.GetIndex())
			}
			if err != nil {
				mgr.cfg.Fatal(err)
				return
			}
			s.joined(from, resp)
			s.rejoined()
		case errors.Is(err, kv.ErrRemoved):
			mgr.refuse(err)
		case errors.Is(err, kv.ErrFutureRevision):
			mgr.cfg.Fatal(mgr.cfg.Dir.RecordDiverged(withoutOutcome(err).Error()))
		case errors.Is(err, kv.ErrCompacted):
			mgr.cfg.Fatal(fmt.Errorf("%w: the directory is too old to prove that the cluster has all its data (%v); empty it, and the member joins by itself",
				kv.ErrStaleIdentity, withoutOutcome(err)))
		default:
			continue
		}
		return
	}
	s.notRejoined(err)
}

// returnRequest uses the same incarnation until it has joined, so that the leader recognizes a
// retry.
func (s *discovery) returnRequest() (*peerpb.JoinRequest, error) {
	mgr := s.mgr
	if s.incarnation == [16]byte{} {
		rand.Read(s.incarnation[:])
	}
	req, lineage := mgr.joinRequest(s.incarnation), mgr.Lineage()
	if lineage == [16]byte{} {
		return req, nil // like an empty directory
	}
	req.Return = &peerpb.Return{Lineage: lineage[:], Since: mgr.cfg.Dir.Identity.Recorded().Since}
	landmark, err := mgr.cfg.Dir.State.Landmark()
	if grade, _ := mgr.cfg.Dir.Grade(); !grade.MayApply() || (err != nil && !grade.MaySend()) {
		return req, nil // the repair keeps a damaged state if that may be needed
	}
	req.Return.Landmark = landmark
	return req, err
}

func (s *discovery) rejoined() {
	s.incarnation = [16]byte{}
	s.mgr.standing.change(func(st *autopilot.Standing) { st.Suspected, st.JoinErr = false, nil })
	s.mgr.setOut(nil)
	s.mgr.cfg.Failing.Report(notJoined, nil)
	s.mgr.cfg.Reopen()
}

func (s *discovery) notRejoined(err error) {
	err = withoutOutcome(err)
	s.mgr.standing.change(func(st *autopilot.Standing) { st.JoinErr = err })
	s.mgr.cfg.Failing.Report(notJoined, err)
}
