package transport

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/transport/peerpb"
)

// Probe asks a member for the results of its Config.Condition. They are zero if it has none.
//
// Probes take turns on the connections that reads and writes use, and stay with one while it fails.
// They never close a connection, because a large request on a slow link may be in their way.
func (t *Transport) Probe(ctx context.Context, id, addr string) (delay time.Duration, distrusts uint64, err error) {
	p, err := t.peer(id, addr)
	if err != nil {
		return 0, 0, err
	}
	l := laneControl
	if p.probesLog.Load() {
		l = laneLog
	}
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timeouts.Confirm)
	defer cancel()
	err = t.call(ctx, id, addr, l, 2*t.cfg.Timeouts.Confirm, func(ctx context.Context, cc *grpc.ClientConn) error {
		m, err := peerpb.NewPeerClient(cc).Confirm(ctx, &peerpb.ConfirmRequest{Probe: true})
		delay, distrusts = time.Duration(m.GetDelayMs())*time.Millisecond, m.GetDistrustedTerm()
		return err
	})
	if err == nil {
		p.probesLog.Store(l != laneLog)
	}
	return delay, distrusts, peerError(err)
}

// addCondition completes the response to a probe.
func (t *Transport) addCondition(resp *peerpb.ConfirmResponse) {
	if t.cfg.Condition != nil {
		delay, distrusts := t.cfg.Condition()
		resp.DelayMs, resp.DistrustedTerm = uint32(min(delay.Milliseconds(), math.MaxUint32)), distrusts
	}
}
