package etcd_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// withLeaseUser starts a server with the user ann, who may write some keys. leaseWith grants a
// lease, and attaches keys to it.
func withLeaseUser(t *testing.T) (conn *grpc.ClientConn, leaseWith func(keys ...string) int64) {
	db, ctx := replkvtest.Open(t), within(t, time.Minute)
	conn = inMemoryWith(t, db, etcd.Options{BcryptCost: bcrypt.MinCost})
	may := func(kind authpb.Permission_Type, key, end string) *authpb.Permission {
		return &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}
	}
	addUser(t, conn, "ann", may(authpb.Permission_READWRITE, "b", "d"), may(authpb.Permission_WRITE, "c", "e"),
		may(authpb.Permission_WRITE, "g", ""), may(authpb.Permission_READ, "h", "i"), may(authpb.Permission_WRITE, "x", "\x00"))
	enableAuth(t, conn)
	return conn, func(keys ...string) int64 {
		id := must[replkv.LeaseID](t)(db.Grant(ctx, time.Hour))
		var txn replkv.Txn
		for _, key := range keys {
			op := replkv.SetOp(key, nil)
			op.Lease = id
			txn.Then = append(txn.Then, op)
		}
		must[replkv.TxnResult](t)(db.Txn(ctx, txn))
		return int64(id)
	}
}

// TestLeasePermissions checks that a put with a lease needs the right to write all keys of that
// lease.
func TestLeasePermissions(t *testing.T) {
	conn, leaseWith := withLeaseUser(t)
	kv, ann := pb.NewKVClient(conn), loggedIn(t, conn, "ann")
	for last, want := range map[string]error{"b0": nil, "dz": nil, "x": nil, "a": rpctypes.ErrPermissionDenied, "e": rpctypes.ErrPermissionDenied,
		"g\x00": rpctypes.ErrPermissionDenied, "h": rpctypes.ErrPermissionDenied} {
		_, err := kv.Put(ann, &pb.PutRequest{Key: []byte("b"), Lease: leaseWith("b1", "c", "d", "g", "z", last)})
		if !errors.Is(rpctypes.Error(err), want) {
			t.Errorf("a lease with the key %q: got %v, want %v", last, err, want)
		}
	}
}

// TestCostOfLeasePermissions checks that such a put does not read all keys of the lease.
func TestCostOfLeasePermissions(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	conn, leaseWith := withLeaseUser(t)
	kv := pb.NewKVClient(conn)
	var keys []string
	for i := range 3000 {
		keys = append(keys, fmt.Sprint("c", i))
	}
	put := &pb.PutRequest{Key: []byte("b"), Lease: leaseWith(keys...)}
	for _, user := range []string{"ann", "root"} {
		as := loggedIn(t, conn, user)
		if n := testing.AllocsPerRun(20, func() { must[*pb.PutResponse](t)(kv.Put(as, put)) }); int(n) > len(keys) {
			t.Errorf("a put by %s makes %v allocations, which is more than its lease has keys", user, n)
		}
	}
}
