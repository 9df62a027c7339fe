package etcd_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/testkit/testcert"
	"github.com/replkv/replkv/replkvtest"
)

// serveWith is like serve, but has options for the server. It also returns the server.
func serveWith(t *testing.T, db *replkv.DB, o etcd.Options, opts ...grpc.ServerOption) (string, *grpc.Server) {
	l := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	s := grpc.NewServer(opts...)
	o.BcryptCost = bcrypt.MinCost
	if err := etcd.Register(db, s, o); err != nil {
		t.Fatal(err)
	}
	go s.Serve(l)
	t.Cleanup(s.Stop)
	return l.Addr().String(), s
}

// enableUsers creates the users root and ann with full access, and returns a ctx with the token of
// each.
func enableUsers(t *testing.T, addr string) (root, ann context.Context) {
	c, ctx := connect(t, addr), within(t, 30*time.Second)
	must[*clientv3.AuthRoleAddResponse](t)(c.RoleAdd(ctx, "root"))
	for _, user := range []string{"root", "ann"} {
		must[*clientv3.AuthUserAddResponse](t)(c.UserAdd(ctx, user, "password"))
		must[*clientv3.AuthUserGrantRoleResponse](t)(c.UserGrantRole(ctx, user, "root"))
	}
	must[*clientv3.AuthEnableResponse](t)(c.AuthEnable(ctx))
	as := func(user string) context.Context {
		token := must[*clientv3.AuthenticateResponse](t)(c.Authenticate(ctx, user, "password")).Token
		return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	}
	return as("root"), as("ann")
}

// firstResponse sends one request to any kind of method, and returns the first response.
func firstResponse(ctx context.Context, conn *grpc.ClientConn, method string, req, resp proto.Message) error {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	s.SendMsg(req) // RecvMsg returns the error
	s.CloseSend()
	return s.RecvMsg(resp)
}

// filled returns a request whose keys, names and numbers are set, so that it passes validation.
func filled(d protoreflect.MessageDescriptor) proto.Message {
	m := dynamicpb.NewMessage(d)
	for i := range d.Fields().Len() {
		switch f := d.Fields().Get(i); {
		case f.IsList():
		case f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes([]byte("k")))
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString("k"))
		case f.Kind() == protoreflect.Int64Kind:
			m.Set(f, protoreflect.ValueOfInt64(1))
		case f.Kind() == protoreflect.MessageKind:
			m.Set(f, protoreflect.ValueOfMessage(filled(f.Message()).ProtoReflect()))
		}
	}
	return m
}

// callAll calls every method of every service with an empty and with a filled request.
func callAll(t *testing.T, addr string, s *grpc.Server, check func(method string, err error)) {
	conn := newUserClient(t, addr).ClientConn
	if n := len(s.GetServiceInfo()); n < 8 {
		t.Fatalf("only %d services are registered", n)
	}
	for name := range s.GetServiceInfo() {
		methods := must[protoreflect.Descriptor](t)(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))).(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			m := methods.Get(i)
			for _, req := range []proto.Message{dynamicpb.NewMessage(m.Input()), filled(m.Input())} {
				check(string(m.Name()), firstResponse(within(t, 30*time.Second), conn, fmt.Sprintf("/%s/%s", name, m.Name()), req, dynamicpb.NewMessage(m.Output())))
			}
		}
	}
}

func TestNoMethodBypassesAuthorize(t *testing.T) {
	db := replkvtest.Open(t)
	before := must[replkv.Revision](t)(db.Revision(t.Context()))
	addr, s := serveWith(t, db, etcd.Options{Authorize: func(context.Context, replkv.Access) error { return errors.New("no") }})
	callAll(t, addr, s, func(method string, err error) {
		if !strings.Contains(status.Convert(err).Message(), "permission denied") {
			t.Errorf("%s returned %v, want permission denied", method, err)
		}
	})
	if after := db.Status(); after.Revision != before || after.Leases != 0 {
		t.Errorf("a refused call had an effect: revision %d, %d leases", after.Revision, after.Leases)
	}
}

func TestNoMethodWorksWithoutUser(t *testing.T) {
	addr, s := serveWith(t, replkvtest.Open(t), etcd.Options{})
	enableUsers(t, addr)
	callAll(t, addr, s, func(method string, err error) {
		if (err == nil) != (method == "AuthStatus") || status.Code(err) == codes.DeadlineExceeded {
			t.Errorf("%s without a user returned %v, want success for AuthStatus and a refusal for all other methods",
				method, err)
		}
	})
}

// TestDeletedUserReadsNothing sends reads to a member that is cut off. Their user is then deleted,
// and a secret is written. None of the reads may reveal it once the member has caught up.
func TestDeletedUserReadsNothing(t *testing.T) {
	c := replkvtest.NewCluster(t, 3)
	c.WaitReady()
	lead := c.Leader()
	lag := (lead + 1) % 3
	leader, _ := serveWith(t, c.DB(lead), etcd.Options{})
	arrived := make(chan struct{}, 1000)
	lagging, _ := serveWith(t, c.DB(lag), etcd.Options{Authorize: func(ctx context.Context, a replkv.Access) error {
		arrived <- struct{}{}
		return nil
	}})
	root, ann := enableUsers(t, leader)
	admin, conn := newUserClient(t, leader).ClientConn, newUserClient(t, lagging).ClientConn
	must[*pb.LeaseGrantResponse](t)(pb.NewLeaseClient(admin).LeaseGrant(root, &pb.LeaseGrantRequest{ID: 7, TTL: 600}))
	must[replkv.Revision](t)(c.DB(lag).Revision(ann))

	key, end := []byte("e/"), []byte("e0")
	get := []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, RangeEnd: end}}}}
	put := []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("other")}}}}
	nest := func(ops []*pb.RequestOp) []*pb.RequestOp {
		return []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: ops}}}}
	}
	guess := []*pb.Compare{{Key: []byte("e/secret"), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("secret")}}}
	watch := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(conn).Watch(ann))
	if err := watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key, RangeEnd: end}}}); err != nil {
		t.Fatal(err)
	}
	must[*pb.WatchResponse](t)(watch.Recv())
	<-arrived

	c.Partition([]int{lead, (lead + 2) % 3}, []int{lag})
	var calls sync.WaitGroup
	for _, call := range []struct {
		method string
		req    proto.Message
	}{
		{"KV/Txn", &pb.TxnRequest{Success: nest(get)}},
		{"KV/Txn", &pb.TxnRequest{Success: nest(nest(get))}},
		{"KV/Txn", &pb.TxnRequest{Compare: guess, Success: nest(nil)}},
		{"KV/Txn", &pb.TxnRequest{Compare: guess, Success: put}},
		{"KV/Txn", &pb.TxnRequest{Success: get, Failure: put}},
		{"KV/Put", &pb.PutRequest{Key: []byte("e/secret"), PrevKv: true}},
		{"KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("deleted"), PrevKv: true}},
		{"Maintenance/Snapshot", &pb.SnapshotRequest{}},
		{"Lease/LeaseLeases", &pb.LeaseLeasesRequest{}},
		{"Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true}},
	} {
		for len(arrived) > 0 {
			<-arrived
		}
		calls.Go(func() {
			resp := responseTo(call.method)
			if err := firstResponse(ann, conn, "/etcdserverpb."+call.method, call.req, resp); !errors.Is(rpctypes.Error(err), rpctypes.ErrInvalidAuthToken) {
				t.Errorf("%s %v by a deleted user = %.200v, %v, want ErrInvalidAuthToken",
					call.method, call.req, resp, err)
			}
		})
		if call.method != "Lease/LeaseTimeToLive" { // it asks the leader before it asks Authorize
			<-arrived
		}
	}
	must[*pb.AuthUserDeleteResponse](t)(pb.NewAuthClient(admin).UserDelete(root, &pb.AuthUserDeleteRequest{Name: "ann"}))
	for _, k := range []string{"e/secret", "deleted"} {
		must[*pb.PutResponse](t)(pb.NewKVClient(admin).Put(root, &pb.PutRequest{Key: []byte(k), Value: []byte("secret"), Lease: 7}))
	}
	c.Heal()
	if r, err := watch.Recv(); err != nil || !r.Canceled || len(r.Events) > 0 {
		t.Errorf("watch: %v, %v", r, err)
	}
	calls.Wait()
}

// A new password does not end an observer of an election, but the deletion of its user does.
func TestObserverLosesPermission(t *testing.T) {
	addr, _ := serveWith(t, replkvtest.Open(t), etcd.Options{})
	root, ann := enableUsers(t, addr)
	conn := newUserClient(t, addr).ClientConn
	proclaim := func(value string) {
		must[*pb.PutResponse](t)(pb.NewKVClient(conn).Put(root, &pb.PutRequest{Key: []byte("e/1"), Value: []byte(value)}))
	}
	proclaim("first")
	observer := must[v3electionpb.Election_ObserveClient](t)(v3electionpb.NewElectionClient(conn).Observe(ann, &v3electionpb.LeaderRequest{Name: []byte("e")}))
	must[*v3electionpb.LeaderResponse](t)(observer.Recv())
	proclaim("second")
	must[*v3electionpb.LeaderResponse](t)(observer.Recv())
	must[*pb.AuthUserChangePasswordResponse](t)(pb.NewAuthClient(conn).UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "ann", Password: "new"}))
	proclaim("third")
	must[*v3electionpb.LeaderResponse](t)(observer.Recv())
	must[*pb.AuthUserDeleteResponse](t)(pb.NewAuthClient(conn).UserDelete(root, &pb.AuthUserDeleteRequest{Name: "ann"}))
	proclaim("secret")
	if r, err := observer.Recv(); status.Code(err) != codes.Unauthenticated {
		t.Errorf("the observer of a deleted user received %v, %v, want Unauthenticated", r, err)
	}
}

func TestCommonNameNeedsOptIn(t *testing.T) {
	db := replkvtest.Open(t)
	plain, _ := serveWith(t, db, etcd.Options{})
	enableUsers(t, plain)
	ca := testcert.Issue(t, nil, x509.Certificate{})
	cert := testcert.Issue(t, ca, x509.Certificate{Subject: pkix.Name{CommonName: "root"}, DNSNames: []string{"store"}})
	creds := credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{*cert}, RootCAs: testcert.Pool(ca), ClientCAs: testcert.Pool(ca),
		ClientAuth: tls.RequireAndVerifyClientCert, ServerName: "store"})
	for optIn, want := range map[bool]error{false: rpctypes.ErrUserEmpty, true: nil} {
		addr, _ := serveWith(t, db, etcd.Options{ClientCertAuth: optIn}, grpc.Creds(creds))
		conn := must[*grpc.ClientConn](t)(grpc.NewClient(addr, grpc.WithTransportCredentials(creds)))
		defer conn.Close()
		if _, err := pb.NewAuthClient(conn).RoleAdd(t.Context(), &pb.AuthRoleAddRequest{Name: "new"}); !errors.Is(rpctypes.Error(err), want) {
			t.Errorf("ClientCertAuth %v: %v", optIn, err)
		}
	}
}

// TestWaiterLeaves checks that a caller of Lock or Campaign loses its place when its call fails.
func TestWaiterLeaves(t *testing.T) {
	for _, method := range []string{"Lock", "Campaign"} {
		for _, reason := range []string{"canceled", "deleted"} {
			t.Run(method+"/"+reason, func(t *testing.T) {
				db := replkvtest.Open(t)
				addr, _ := serveWith(t, db, etcd.Options{Authorize: func(ctx context.Context, _ replkv.Access) error {
					if _, ok := metadata.FromIncomingContext(ctx); !ok {
						return errors.New("unknown caller")
					}
					return nil
				}})
				root, ann := enableUsers(t, addr)
				conn := newUserClient(t, addr).ClientConn
				wait := func(ctx context.Context) (err error) {
					if method == "Lock" {
						_, err = v3lockpb.NewLockClient(conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: 7})
					} else {
						_, err = v3electionpb.NewElectionClient(conn).Campaign(ctx, &v3electionpb.CampaignRequest{Name: []byte("l"), Lease: 7})
					}
					return err
				}
				must[replkv.LeaseID](t)(db.Grant(root, time.Hour, replkv.WithLeaseID(7)))
				held := must[replkv.Revision](t)(db.Set(root, "l/holder", nil))
				ann, cancel := context.WithCancel(ann)
				defer cancel()
				result := make(chan error, 1)
				go func() { result <- wait(ann) }()
				for c, err := range db.Watch(within(t, 30*time.Second), replkv.Key("l/7"), replkv.AfterRevision(held)) {
					if err != nil {
						t.Fatalf("the waiter kept its place: %v", err)
					}
					if c.Events[0].Kind == replkv.EventDelete {
						break
					}
					if reason == "canceled" {
						cancel()
						continue
					}
					must[*pb.AuthUserDeleteResponse](t)(pb.NewAuthClient(conn).UserDelete(root, &pb.AuthUserDeleteRequest{Name: "ann"}))
					must[replkv.DeleteResult](t)(db.Delete(root, "l/holder"))
				}
				if err := <-result; err == nil {
					t.Error("the call succeeded")
				}
			})
		}
	}
}

func TestAuthorizeSeesFewKeysOfALargeLease(t *testing.T) {
	db := replkvtest.Open(t)
	ctx := t.Context()
	var asked atomic.Int64
	c := connect(t, serve(t, db, etcd.Options{Authorize: func(_ context.Context, a replkv.Access) error {
		asked.Add(int64(len(a.Ranges)))
		if !a.Within(replkv.Prefix("app/")) {
			return errors.New("not yours")
		}
		return nil
	}}))
	lease := must[replkv.LeaseID](t)(db.Grant(ctx, time.Hour))
	w := replkv.NewBulkWriter(ctx, db)
	for i := range 1000 {
		w.Set(fmt.Sprint("app/", i), nil, replkv.WithLease(lease))
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	attach := clientv3.WithLease(clientv3.LeaseID(lease))
	if _, err := c.Put(ctx, "app/more", "", attach); err != nil || asked.Load() > 100 {
		t.Errorf("Put has asked about %d ranges, want at most 100: %v", asked.Load(), err)
	}
	must[replkv.Revision](t)(db.Set(ctx, "other", nil, replkv.WithLease(lease)))
	if _, err := c.Put(ctx, "app/more", "", attach); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("Put returned %v for a lease with a foreign key", err)
	}
}
