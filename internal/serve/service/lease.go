package service

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// leaseServer serves replkv.v1.Lease.
type leaseServer struct {
	replkvv1.UnimplementedLeaseServer
	b     Backend
	lists chan struct{} // holds one element for each Leases call in progress
}

// maxLeaseLists limits the number of concurrent Leases calls, because each one reads all leases.
const maxLeaseLists = 4

// leaseTTL converts a TTL from milliseconds. It checks the limits first, because the multiplication
// could overflow.
func leaseTTL(ms int64) (time.Duration, error) {
	if ms < kv.MinLeaseTTL.Milliseconds() || ms > kv.MaxLongLeaseTTL.Milliseconds() {
		return 0, invalid("the TTL is %d ms, but must be between %d and %d ms", ms, kv.MinLeaseTTL.Milliseconds(), kv.MaxLongLeaseTTL.Milliseconds())
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// setTTL returns the TTL for a Set, or 0 if the request has none.
func setTTL(ms int64) (time.Duration, error) {
	if ms == 0 {
		return 0, nil
	}
	return leaseTTL(ms)
}

// grantID returns the requested lease ID, or 0 if the request has none.
func grantID(id int64) (kv.LeaseID, error) {
	if id == 0 {
		return 0, nil
	}
	return kv.LeaseID(id), kv.LeaseID(id).Validate()
}

func (s *leaseServer) KeepAlive(ctx context.Context, req *replkvv1.KeepAliveRequest) (*replkvv1.KeepAliveResponse, error) {
	id := kv.LeaseID(req.GetId())
	if err := id.Validate(); err != nil {
		return nil, notDone("KeepAlive", err)
	}
	ttl, err := s.b.KeepAliveOnce(ctx, id)
	if err != nil {
		return nil, writeError("KeepAlive", err)
	}
	return &replkvv1.KeepAliveResponse{TtlMs: ttl.Milliseconds()}, nil
}

func (s *leaseServer) TimeToLive(ctx context.Context, req *replkvv1.TimeToLiveRequest) (*replkvv1.LeaseInfo, error) {
	id := kv.LeaseID(req.GetId())
	if err := id.Validate(); err != nil {
		return nil, notDone("TimeToLive", err)
	}
	var opts []kv.LeaseOption
	if req.GetKeys() {
		opts = append(opts, kv.WithKeys())
	}
	info, err := s.b.TimeToLive(ctx, id, opts...)
	if err != nil {
		return nil, notDone("TimeToLive", err)
	}
	out := leaseToProto(&info)
	if n := proto.Size(out); n > maxMessageBytes {
		return nil, notDone("TimeToLive", fmt.Errorf("%w: the lease has %d keys, so the response of %d bytes exceeds the message limit of %d bytes", kv.ErrTooLarge, len(info.Keys), n, maxMessageBytes))
	}
	return out, nil
}

func (s *leaseServer) Leases(_ *replkvv1.LeasesRequest, stream grpc.ServerStreamingServer[replkvv1.LeasesResponse]) error {
	select {
	case s.lists <- struct{}{}:
		defer func() { <-s.lists }()
	default:
		return notDone("Leases", fmt.Errorf("%w: %d clients are already listing leases, which is the limit", kv.ErrOverloaded, maxLeaseLists))
	}
	err := whileRead(stream.Context(), func(ctx context.Context, sent func()) error {
		for page, err := range s.b.LeasePages(ctx) {
			if err != nil {
				return err
			}
			out := &replkvv1.LeasesResponse{Leases: make([]*replkvv1.LeaseInfo, len(page))}
			for i := range page {
				out.Leases[i] = leaseToProto(&page[i])
			}
			if err := stream.Send(out); err != nil {
				return err
			}
			sent()
		}
		return nil
	})
	if err != nil {
		return notDone("Leases", err)
	}
	return nil
}

func leaseToProto(l *kv.LeaseInfo) *replkvv1.LeaseInfo {
	out := &replkvv1.LeaseInfo{Id: int64(l.ID), TtlMs: l.TTL.Milliseconds(), RemainingMs: l.Remaining.Milliseconds(), Kind: replkvv1.LeaseKind(l.Kind)}
	for _, k := range l.Keys {
		out.Keys = append(out.Keys, []byte(k))
	}
	return out
}
