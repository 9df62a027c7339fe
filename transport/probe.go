package transport

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/transport/peerpb"
)

// Condition is a member's answer to a probe.
type Condition struct {
	Delay     time.Duration // how long it currently delays writes
	Distrusts uint64        // the term whose leader it would replace, or 0
	Problem   string        // from the leader: what is wrong with its followers, or ""
}

// Probe asks a member for its Config.Condition. The result is zero if it has none.
//
// Probes take turns on the connections that reads and writes use, and stay with one while it fails.
// A large request on a slow link may be in their way. So they avoid the connection of a large batch
// for a while, and never close a connection.
func (t *Transport) Probe(ctx context.Context, id, addr string) (c Condition, err error) {
	p, err := t.peer(id, addr)
	if err != nil {
		return c, err
	}
	l := laneControl
	if until := p.forwarding.Load(); p.probesLog.Load() && (until == nil || time.Now().After(*until)) {
		l = laneLog
	}
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timeouts.Confirm)
	defer cancel()
	err = t.call(ctx, id, addr, l, 2*t.cfg.Timeouts.Confirm, func(ctx context.Context, cc *grpc.ClientConn) error {
		m, err := peerpb.NewPeerClient(cc).Confirm(ctx, &peerpb.ConfirmRequest{Probe: true})
		c = Condition{time.Duration(m.GetDelayMs()) * time.Millisecond, m.GetDistrustedTerm(), m.GetProblem()}
		return err
	})
	if err == nil {
		p.probesLog.Store(l != laneLog)
	}
	return c, peerError(err)
}

// forwards records that a batch is on its way. On a slow link, that may take a second for each 64 KiB.
func (p *peer) forwards(bytes int) {
	if bytes >= largeAppendBytes {
		p.forwarding.Store(new(time.Now().Add(time.Duration(bytes) * time.Second / (64 << 10))))
	}
}

// addCondition completes the response to a probe.
func (t *Transport) addCondition(resp *peerpb.ConfirmResponse) {
	if t.cfg.Condition != nil {
		c := t.cfg.Condition()
		resp.DelayMs, resp.DistrustedTerm, resp.Problem = uint32(min(c.Delay.Milliseconds(), math.MaxUint32)), c.Distrusts, c.Problem
	}
}
