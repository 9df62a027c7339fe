package client

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
)

// Grant creates a lease that expires after ttl unless it is kept alive. Like Set, it takes effect
// at most once. See kv.Lessor.
func (c *Client) Grant(ctx context.Context, ttl time.Duration, opts ...kv.GrantOption) (kv.LeaseID, error) {
	o, err := kvimpl.GrantOptions(ttl, opts)
	if err != nil {
		return 0, notDone("Grant", err)
	}
	op := &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Grant{
		Grant: &replkvv1.GrantRequest{Id: int64(o.ID), TtlMs: ttlToProto(ttl)}}}
	if o.Recreate {
		op.Operation = &replkvv1.WriteOperation_Recreate{
			Recreate: &replkvv1.RecreateRequest{Id: int64(o.ID), TtlMs: ttlToProto(ttl), RemainingMs: ttlToProto(o.Remaining)}}
	}
	if _, err := c.write(ctx, "Grant", op); err != nil {
		return 0, err
	}
	return o.ID, nil
}

// Revoke ends a lease and deletes its keys at a single revision. See kv.Lessor.
func (c *Client) Revoke(ctx context.Context, id kv.LeaseID) error {
	if err := id.Validate(); err != nil {
		return notDone("Revoke", err)
	}
	_, err := c.write(ctx, "Revoke", &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Revoke{
		Revoke: &replkvv1.RevokeRequest{Id: int64(id)}}})
	return err
}

// KeepAliveOnce resets the remaining time of a lease to its full TTL and returns the TTL. See
// kv.Lessor.
func (c *Client) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	return c.keepAlive(ctx, "KeepAliveOnce", id)
}

// KeepAlive keeps a lease alive until ctx is done, the lease has ended (kv.ErrLeaseNotFound), or
// the server rejects this client. See kv.Lessor.
func (c *Client) KeepAlive(ctx context.Context, id kv.LeaseID) error {
	return kvimpl.KeepAlive(ctx, c.ctx, c.timeout, func(ctx context.Context) (time.Duration, error) {
		return c.keepAlive(ctx, "KeepAlive", id)
	}, func(err error) bool {
		code := codes.OK
		if e, ok := errors.AsType[*kv.Error](err); ok {
			code = status.Code(e.Err)
		}
		return permanent(err) || code == codes.Unauthenticated || code == codes.PermissionDenied || code == codes.Unimplemented
	})
}

func (c *Client) keepAlive(ctx context.Context, op string, id kv.LeaseID) (time.Duration, error) {
	if err := id.Validate(); err != nil {
		return 0, notDone(op, err)
	}
	res, err := invoke(ctx, c, op, effectIdempotent, services.KeepAlive, &replkvv1.KeepAliveRequest{Id: int64(id)})
	if e, ok := errors.AsType[*kv.Error](err); ok {
		e.Op = op
		if errors.Is(err, kv.ErrLeaseNotFound) {
			e.Outcome = kv.OutcomeNotDone // the lease has ended, even if an earlier attempt extended it
		}
	}
	return millis(res.GetTtlMs()), err
}

// ttlToProto rounds up, so that a lease does not expire early.
func ttlToProto(ttl time.Duration) int64 { return (ttl + time.Millisecond - 1).Milliseconds() }

func millis(ms int64) time.Duration {
	return time.Duration(max(0, min(ms, kv.MaxLongLeaseTTL.Milliseconds()))) * time.Millisecond
}

// TimeToLive returns a lease and its remaining time. See kv.Lessor.
func (c *Client) TimeToLive(ctx context.Context, id kv.LeaseID, opts ...kv.LeaseOption) (kv.LeaseInfo, error) {
	var o kv.LeaseOptions
	for _, opt := range opts {
		opt.ApplyLease(&o)
	}
	if err := id.Validate(); err != nil {
		return kv.LeaseInfo{}, notDone("TimeToLive", err)
	}
	res, err := invoke(ctx, c, "TimeToLive", effectRead, services.TimeToLive, &replkvv1.TimeToLiveRequest{Id: int64(id), Keys: o.Keys})
	if err != nil {
		return kv.LeaseInfo{}, err
	}
	return leaseFromProto(res), nil
}

// Leases returns all leases, sorted by ID. See kv.Lessor.
func (c *Client) Leases(ctx context.Context) (out []kv.LeaseInfo, err error) {
	err = c.do(ctx, "Leases", effectRead, func(ctx context.Context, s services, _ ...grpc.CallOption) error {
		out = nil // discard the results from an endpoint that failed midway
		stream, err := s.Leases(ctx, &replkvv1.LeasesRequest{})
		for err == nil {
			var page *replkvv1.LeasesResponse
			if page, err = stream.Recv(); err == io.EOF {
				return nil
			}
			for _, l := range page.GetLeases() {
				out = append(out, leaseFromProto(l))
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

func leaseFromProto(l *replkvv1.LeaseInfo) kv.LeaseInfo {
	out := kv.LeaseInfo{
		ID:        kv.LeaseID(l.GetId()),
		TTL:       millis(l.GetTtlMs()),
		Remaining: millis(l.GetRemainingMs()),
		Kind:      kindFromProto(l),
	}
	for _, k := range l.GetKeys() {
		out.Keys = append(out.Keys, string(k))
	}
	return out
}

func kindFromProto(l *replkvv1.LeaseInfo) kv.LeaseKind {
	switch l.GetKind() {
	case replkvv1.LeaseKind_LEASE_KIND_GRANT:
		return kv.LeaseKindGrant
	case replkvv1.LeaseKind_LEASE_KIND_TTL:
		return kv.LeaseKindTTL
	}
	return kv.LeaseKindUnknown
}
