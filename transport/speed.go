package transport

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/transport/peerpb"
)

const (
	// sampleBytes is more than a network lets through in a burst, and less than gRPC's smallest
	// window.
	sampleBytes = 60 << 10
	// sampleTimeout is how long the sample may take.
	sampleTimeout = 8 * time.Second
)

// LinkSpeed estimates how many bytes per second reach a member, from how much longer a large
// request takes than a small one. If the large one runs out of time, the result is an upper bound.
func (t *Transport) LinkSpeed(ctx context.Context, id, addr string) (bytesPerSecond int64, err error) {
	var small time.Duration
	for range 2 { // the first one may have to connect
		if small, err = t.sample(ctx, id, addr, 0, t.cfg.Timeouts.Confirm); err != nil {
			return 0, err
		}
	}
	large, err := t.sample(ctx, id, addr, sampleBytes, sampleTimeout)
	if err != nil && large < sampleTimeout {
		return 0, err
	}
	return int64(sampleBytes * time.Second / max(large-small, time.Microsecond)), nil
}

// sample sends a request with this many bytes of padding, and returns how long it took. It uses the
// connection for snapshots, so that it holds up no other requests. The answer to a request of
// sampleBytes has packetBytes, so that it also shows whether large packets come back.
func (t *Transport) sample(ctx context.Context, id, addr string, bytes int, timeout time.Duration) (time.Duration, error) {
	req := new(peerpb.ConfirmRequest)
	req.ProtoReflect().SetUnknown(padOf(bytes))
	began := time.Now()
	err := t.call(ctx, id, addr, laneSnapshot, timeout, func(ctx context.Context, cc *grpc.ClientConn) error {
		_, err := peerpb.NewPeerClient(cc).Confirm(ctx, req)
		return err
	})
	return time.Since(began), peerError(err)
}
