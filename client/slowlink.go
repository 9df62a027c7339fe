package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
)

// This file keeps a large transfer on a slow link. A probe or its answer queues behind the transfer, so
// the link seems to be broken, and each new connection would begin the transfer again.

const (
	// slowUploadBytes is the size above which a write can delay a probe for long.
	slowUploadBytes = 32 << 10
	// slowestByte is how long a byte takes on the slowest uplink that a write allows for, 16 kB/s.
	slowestByte = time.Second / 16_000
)

// upload describes the request of a write. Its zero value is for any other call.
type upload struct {
	bytes   int
	allowed time.Duration // how long an attempt may take before its link is probed; 0 for the usual time
}

// uploading reports whether the attempt is a large write, and its member has just received more bytes.
func (h *hold) uploading() bool {
	at := h.uploaded.Load()
	return h.upload.bytes > slowUploadBytes && at != nil && time.Since(*at) < callTimeout
}

// allowTime is called when a write leaves a silent link for one that works. Members report no progress
// through a proxy, or for a write that was not announced. So the first link may only have been slow,
// and the next attempt gets the time that its bytes may need. A third of the time is left for another one.
func (u *upload) allowTime(left time.Duration) {
	if u.bytes > slowUploadBytes {
		u.allowed = min(time.Duration(u.bytes)*slowestByte, left*2/3)
	}
}

// congested reports whether answers that are still arriving hold up the answer to a probe. received
// is the link's count of bytes when that probe was sent. A member without a quorum may send data too,
// but it answers a local read at once.
func (l *link) congested(ctx context.Context, received int64, timeout time.Duration) bool {
	flows := func(since int64) bool { return l.other.received.Load()-since > int64(timeout/2/slowestByte) }
	if !flows(received) {
		return false
	}
	received = l.other.received.Load()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := l.try(ctx, nil, func(ctx context.Context, s services, opts ...grpc.CallOption) error {
		_, err := s.Revision(ctx, localRevision(), opts...)
		return err
	})
	return err != nil && errors.Is(err, context.DeadlineExceeded) && flows(received)
}
