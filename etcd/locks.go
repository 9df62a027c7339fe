package etcd

import (
	"cmp"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
)

// registerLocks mounts etcd's own lock and election services. They use etcd's client, which calls
// srv's methods directly, so that Authorize is passed the original caller's ctx.
func registerLocks(srv *server, s grpc.ServiceRegistrar) {
	c := clientv3.NewCtxClient(context.WithValue(context.Background(), cleanupKey{}, true))
	c.KV = clientv3.NewKVFromKVClient(adapter.KvServerToKvClient(lockKV{&kvServer{server: srv}}), c)
	c.Lease = lockLeases{clientv3.NewLeaseFromLeaseClient(adapter.LeaseServerToLeaseClient(&leaseServer{server: srv}), c, 0)}
	c.Watcher = lockWatcher{server: srv}
	v3lockpb.RegisterLockServer(s, lockServer{v3lock.NewLockServer(c), srv})
	v3electionpb.RegisterElectionServer(s, electionServer{v3election.NewElectionServer(c), srv, c})
}

type cleanupKey struct{}

// isCleanup reports whether ctx is that of the client in registerLocks, which uses it only to delete
// the key of a caller that has stopped waiting. This needs no permission: the caller was allowed to
// write the key, and would keep its place if its credentials had expired while it waited.
func isCleanup(ctx context.Context) bool { return ctx.Value(cleanupKey{}) != nil }

// lockKV finishes a transaction even if its caller leaves. etcd's client deletes a waiter's key only
// if it knows that the key was written.
type lockKV struct{ *kvServer }

func (s lockKV) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	return s.kvServer.Txn(context.WithoutCancel(ctx), r)
}

type lockServer struct {
	v3lockpb.LockServer
	srv *server
}

func (s lockServer) Lock(ctx context.Context, r *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	return untilClosed(ctx, s.srv, s.LockServer.Lock, r)
}

type electionServer struct {
	v3electionpb.ElectionServer
	srv    *server
	client *clientv3.Client
}

func (s electionServer) Campaign(ctx context.Context, r *v3electionpb.CampaignRequest) (*v3electionpb.CampaignResponse, error) {
	return untilClosed(ctx, s.srv, s.campaign, r)
}

// campaign is like etcd's Campaign, but withdraws the candidate after any error. etcd does so only if
// ctx is done.
func (s electionServer) campaign(ctx context.Context, r *v3electionpb.CampaignRequest) (*v3electionpb.CampaignResponse, error) {
	session, err := concurrency.NewSession(s.client, concurrency.WithLease(clientv3.LeaseID(r.Lease)), concurrency.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	session.Orphan()
	e := concurrency.NewElection(session, string(r.Name))
	if err := e.Campaign(ctx, string(r.Value)); err != nil {
		if e.Key() != "" {
			concurrency.ResumeElection(session, string(r.Name), e.Key(), e.Rev()).Resign(s.client.Ctx()) // if this fails, the key ends with its lease
		}
		return nil, err
	}
	return &v3electionpb.CampaignResponse{Header: e.Header(),
		Leader: &v3electionpb.LeaderKey{Name: r.Name, Key: []byte(e.Key()), Rev: e.Rev(), Lease: int64(session.Lease())}}, nil
}

func (s electionServer) Observe(r *v3electionpb.LeaderRequest, stream v3electionpb.Election_ObserveServer) error {
	_, err := untilClosed(stream.Context(), s.srv, func(ctx context.Context, r *v3electionpb.LeaderRequest) (any, error) {
		if err := s.ElectionServer.Observe(r, observer{stream, ctx}); err != nil {
			return nil, err
		}
		// etcd ends the stream without an error if its watch ends, or a read is refused.
		return nil, cmp.Or(s.srv.served.Err(), s.srv.may(ctx, replkv.AccessRead, "Range", replkv.Prefix(string(r.Name)+"/")))
	}, r)
	return err
}

// observer is a stream with another context.
type observer struct {
	v3electionpb.Election_ObserveServer
	ctx context.Context
}

func (o observer) Context() context.Context { return o.ctx }

// untilClosed runs a call that may wait for other clients, and ends it when the store is closed.
// Otherwise, etcd's client would keep trying to watch the closed store.
func untilClosed[Req, Resp any](ctx context.Context, s *server, call func(context.Context, Req) (Resp, error), r Req) (Resp, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-s.db.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	resp, err := call(ctx, r)
	if err != nil && (s.served.Err() != nil || s.db.Err() != nil) {
		err = rpctypes.ErrGRPCStopped
	}
	return resp, err
}

// lockLeases ignores KeepAlive. The services call it, but cancel it immediately, because it is up
// to the client to keep its lease alive.
type lockLeases struct{ clientv3.Lease }

func (lockLeases) KeepAlive(context.Context, clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	c := make(chan *clientv3.LeaseKeepAliveResponse)
	close(c)
	return c, nil
}

// lockWatcher watches the store directly. etcd's own watcher shares one stream between all callers,
// and without a network's buffers, its client and its server can block each other forever.
// lockWatcher does not ask the application, because the services only watch keys that the caller has
// already read.
type lockWatcher struct {
	clientv3.Watcher
	*server
}

func (w lockWatcher) Watch(ctx context.Context, key string, opts ...clientv3.OpOption) clientv3.WatchChan {
	op, out := clientv3.OpGet(key, opts...), make(chan clientv3.WatchResponse)
	go func() {
		defer close(out)
		ctx, cancel := w.whileServed(ctx) // ends only the calls that wait for another client
		defer cancel()
		keys := keyRange(op.KeyBytes(), op.RangeBytes())
		permit, denied := w.guard.permit(ctx, keys)
		for c, err := range w.db.Watch(ctx, keys, replkv.AfterRevision(replkv.Revision(op.Rev()-1))) {
			if err = cmp.Or(err, denied); err == nil {
				err = permit.covers(ctx, c)
			}
			r := clientv3.WatchResponse{Header: w.header(c.Revision)}
			if err != nil {
				r.Canceled, r.CancelReason, c.Events = true, status.Convert(grpcError(ctx, err)).Message(), nil
			}
			for _, e := range events(c.Events) {
				r.Events = append(r.Events, (*clientv3.Event)(e))
			}
			select {
			case out <- r:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return out
}
