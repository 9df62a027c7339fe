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

// Vacancy returns what a member needs to replace a leader whose process has ended.
func (t *Transport) Vacancy() Failover { return &t.vacancy }

// vacancyPeers implements Failover and Appends.
type vacancyPeers struct {
	newestStream
	t     *Transport
	lost  chan struct{} // capacity 1
	voter FailoverVoter // may be nil
}

// connectionLost records that the peer has ended or refused a connection.
func (p *peer) connectionLost() {
	p.lost.Store(new(time.Now()))
	wait.Wake(p.t.vacancy.lost)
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

func (v *vacancyPeers) Lost() <-chan struct{} { return v.lost }

func (v *vacancyPeers) LostSince(id string, t time.Time) bool {
	p := v.t.known(id)
	return p != nil && after(p.lost.Load(), t)
}

func (v *vacancyPeers) RefusedSince(id string, t time.Time) bool {
	p := v.t.known(id)
	return p != nil && after(p.dialRefused.Load(), t)
}

func (v *vacancyPeers) Ask(ctx context.Context, id, addr string) (r FailoverReport, err error) {
	err = v.t.call(ctx, id, addr, laneControl, v.t.cfg.Timeouts.Confirm, func(ctx context.Context, cc *grpc.ClientConn) error {
		m, err := peerpb.NewPeerClient(cc).Confirm(ctx, promptIfBusy(&peerpb.ConfirmRequest{Vacancy: true}))
		r = FailoverReport{ID: id, Term: m.GetTerm(), Will: Will(m.GetWill()), Gone: m.GetLeaderGone(), LogTerm: m.GetLogTerm(), LogIndex: m.GetLogIndex()}
		return cmp.Or(err, v.t.credible(r.Term, r.LogIndex))
	})
	return r, err
}

func (v *vacancyPeers) Answer(voter FailoverVoter) { v.voter = voter }

// addReport completes the response to Ask.
func (v *vacancyPeers) addReport(asker string, resp *peerpb.ConfirmResponse) {
	if v.voter != nil {
		r := v.voter.Report(asker)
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
func (v *vacancyPeers) Prepare(id string) {
	p := v.t.known(id)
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

func (v *vacancyPeers) Campaign(ctx context.Context, may func() bool) bool {
	for may() {
		if v.tryCampaign(may) {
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
func (v *vacancyPeers) tryCampaign(may func() bool) bool {
	if !v.t.submitting.TryLock() {
		return false
	}
	defer v.t.submitting.Unlock()
	if !may() {
		return false
	}
	now := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	select {
	case v.t.rpcs <- raft.RPC{Command: now, RespChan: make(chan raft.RPCResponse, 1)}:
		return true
	default:
		return false
	}
}
