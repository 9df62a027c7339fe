package transport

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/transport/peerpb"
)

// Failover returns what a member needs to replace a leader whose process has ended.
func (t *Transport) Failover() *Failover { return &t.failover }

// Failover is the part of a Transport that notices the end of a leader's process, and lets the
// members agree on a successor without waiting for a timeout.
type Failover struct {
	t     *Transport
	lost  chan struct{} // capacity 1
	voter FailoverVoter // may be nil
}

// FailoverVoter is the member behind a transport. Its methods must not block.
type FailoverVoter interface {
	// Report answers Ask.
	Report(asker string) FailoverReport
	// Supports is called when raft has granted a pre-vote, and reports whether the candidate may be
	// told so.
	Supports(candidate FailoverReport) bool
	// Refused is called when the candidate of a term has not got this member's vote.
	Refused(term uint64)
}

// connectionLost records that the peer has ended or refused a connection.
func (p *peer) connectionLost() {
	p.lost.Store(new(time.Now()))
	wait.Wake(p.t.failover.lost)
}

// dialed records the outcome of an attempt to connect.
func (p *peer) dialed(began time.Time, err error) {
	if !dial.IsRefused(err) {
		p.dialRefused.Store(nil)
		return
	}
	p.dialRefused.Store(&began)
	p.connectionLost()
}

func after(at *time.Time, t time.Time) bool { return at != nil && at.After(t) }

// Lost receives a value when a peer has ended or refused a connection.
func (f *Failover) Lost() <-chan struct{} { return f.lost }

// LostSince reports whether this peer has done so after a time.
func (f *Failover) LostSince(id string, t time.Time) bool {
	p := f.t.known(id)
	return p != nil && after(p.lost.Load(), t)
}

// RefusedSince reports whether the latest attempt to connect to a peer was refused, and began
// after a time.
func (f *Failover) RefusedSince(id string, t time.Time) bool {
	p := f.t.known(id)
	return p != nil && after(p.dialRefused.Load(), t)
}

// Ask probes a member for its report.
func (f *Failover) Ask(ctx context.Context, id, addr string) (r FailoverReport, err error) {
	err = f.t.call(ctx, id, addr, laneControl, f.t.cfg.Timeouts.Confirm, func(ctx context.Context, cc *grpc.ClientConn) error {
		m, err := peerpb.NewPeerClient(cc).Confirm(ctx, promptIfBusy(&peerpb.ConfirmRequest{Vacancy: true}))
		r = FailoverReport{ID: id, Term: m.GetTerm(), Will: Will(m.GetWill()), Gone: m.GetLeaderGone(), LogTerm: m.GetLogTerm(), LogIndex: m.GetLogIndex()}
		return cmp.Or(err, f.t.credible(r.Term, r.LogIndex))
	})
	return r, err
}

// Answer sets who answers the other members. It must be called before requests arrive.
func (f *Failover) Answer(voter FailoverVoter) { f.voter = voter }

// addReport completes the response to Ask.
func (f *Failover) addReport(asker string, resp *peerpb.ConfirmResponse) {
	if f.voter != nil {
		r := f.voter.Report(asker)
		resp.Term = r.Term
		resp.Will = uint32(r.Will)
		resp.LeaderGone = r.Gone
		resp.LogTerm = r.LogTerm
		resp.LogIndex = r.LogIndex
	}
}

// Prepare opens the connection for entries early: when the leader says that it is stopping, and
// with the first request for a pre-vote or a vote. With TLS, that saves up to three round trips
// after a change of leader.
func (f *Failover) Prepare(id string) {
	p := f.t.known(id)
	if p == nil {
		return
	}
	if c := p.current(laneLog); c != nil && c.GetState() != connectivity.Ready && c.GetState() != connectivity.Connecting {
		p.redial(laneLog, c) // it may be backing off, or have too short a timeout for a busy process
	}
	if c, err := p.conn(laneLog); err == nil {
		c.Connect()
		p.done(c, false)
	}
}

// Campaign makes raft campaign without a pre-vote, unless may returns false. raft handles no
// request between the two.
func (f *Failover) Campaign(ctx context.Context, may func() bool) bool {
	for may() {
		if f.tryCampaign(may) {
			return true
		}
		if wait.Pause(ctx, nil, time.Millisecond) != nil {
			break
		}
	}
	return false
}

// tryCampaign succeeds only while raft is idle. raft checks neither its term nor its role for a
// TimeoutNow, so one that waited behind another candidate's request would spoil that election.
func (f *Failover) tryCampaign(may func() bool) bool {
	if !f.t.submitting.TryLock() {
		return false
	}
	defer f.t.submitting.Unlock()
	if !may() {
		return false
	}
	now := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	select {
	case f.t.rpcs <- raft.RPC{Command: now, RespChan: make(chan raft.RPCResponse, 1)}:
		return true
	default:
		return false
	}
}
