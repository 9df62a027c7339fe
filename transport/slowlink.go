package transport

import (
	"context"
	"sync"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const (
	// slowPartBytes is the size of the parts of an append on a slow link.
	slowPartBytes = 64 << 10
	// largeAppendBytes is the size from which an append may run out of time because of its size.
	largeAppendBytes = 16 << 10
	// maxSlowness limits the timeout of an append to 64 times Timeouts.Append.
	maxSlowness = 6
	// slowMemory is how long a link counts as slow after its last slow append.
	slowMemory = time.Minute
)

// link adapts the appends and batches for one peer to the speed of the network. With a fixed size
// and timeout, one that takes too long would be repeated forever.
type link struct {
	mu       sync.Mutex // protects the fields below
	doubled  int        // how often a large append has run out of time
	lastSlow time.Time
}

// slowness returns how often to double the timeout of a large append. It is 0 on a fast link.
func (l *link) slowness() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.doubled > 0 && time.Since(l.lastSlow) > slowMemory {
		l.doubled = 0
	}
	return l.doubled
}

func (l *link) wasSlow(slowness int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.doubled, l.lastSlow = min(slowness, maxSlowness), time.Now()
}

// partBytes returns the size at which appends are split.
func (l *link) partBytes() int {
	if l.slowness() > 0 {
		return slowPartBytes
	}
	return MaxMessageBytes
}

// failedOnStream marks the link as slow if a request may have run out of time because of its size.
func (p *peer) failedOnStream(req *pb.AppendEntriesRequest, began time.Time) {
	if time.Since(began) >= min(p.t.cfg.Timeouts.Append, streamAge) && proto.Size(req) >= largeAppendBytes {
		p.link.wasSlow(1)
	}
}

// appendOnLink sends one request. On a slow link, a large one is a unary RPC with a longer timeout,
// because the receiver ends a stream after serverStreamAge, even in the middle of a message.
func (p *peer) appendOnLink(req *pb.AppendEntriesRequest) (resp *pb.AppendEntriesResponse, err error) {
	began := time.Now()
	slowness := p.link.slowness()
	timeout := p.t.cfg.Timeouts.Append
	if slowness == 0 || proto.Size(req) < largeAppendBytes {
		resp, err = p.append(req)
		if err != nil {
			p.failedOnStream(req, began)
		}
		return resp, err
	}
	p.ahead.forget() // the follower may have restarted, which only a stream would show
	c, err := p.call(p.t.ctx, p.id, laneLog, timeout<<slowness, func(ctx context.Context, cc *grpc.ClientConn) (err error) {
		resp, err = pb.NewRaftTransportClient(cc).AppendEntries(ctx, req)
		return err
	})
	p.refused(laneLog, c, err) // may replace the connection for the next attempt
	switch took := time.Since(began); {
	case took >= timeout<<slowness:
		p.link.wasSlow(slowness + 1)
	case took*MaxMessageBytes/time.Duration(proto.Size(req)) > timeout/2: // a full message would be at risk
		p.link.wasSlow(slowness)
	}
	return resp, err
}
