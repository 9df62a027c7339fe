package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// TestUsersLikeEtcd makes random changes to users and roles in both a real etcd and a store, and
// reads and writes as these users. Both servers must return the same responses.
func TestUsersLikeEtcd(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	theirs := newUserClient(t, startEtcd(t, t.TempDir()))
	ours := newUserClient(t, serve(t, replkvtest.Open(t), etcd.Options{BcryptCost: bcrypt.MinCost}))
	ctx := within(t, time.Minute)
	g := &userGenerator{generator{Rand: rand.New(rand.NewPCG(1, 2))}}
	seen := map[string]int{}
	for i := range 4000 {
		user, password := g.user(), g.password()
		method, req := g.request()
		want, got := theirs.call(ctx, user, password, method, req), ours.call(ctx, user, password, method, req)
		if want != got {
			t.Fatalf("request %d by %s: %s %v\netcd:   %s\nreplkv: %s", i, user, method, req, want, got)
		}
		seen[got]++
	}
	if n := seen[rpctypes.ErrGRPCPermissionDenied.Error()]; n < 100 {
		t.Errorf("only %d calls were refused", n)
	}
}

// TestUsers logs in to all members of a cluster with etcd's client.
func TestUsers(t *testing.T) {
	c := replkvtest.NewCluster(t, 3)
	c.WaitReady()
	var addrs []string
	for i := range 3 {
		addrs = append(addrs, serve(t, c.DB(i), etcd.Options{BcryptCost: bcrypt.MinCost}))
	}
	ctx := within(t, 30*time.Second)
	admin := connect(t, addrs[0])
	for user, role := range map[string]string{"root": "root", "ann": "tenant"} {
		must[*clientv3.AuthUserAddResponse](t)(admin.UserAdd(ctx, user, user+"'s password"))
		must[*clientv3.AuthRoleAddResponse](t)(admin.RoleAdd(ctx, role))
		must[*clientv3.AuthUserGrantRoleResponse](t)(admin.UserGrantRole(ctx, user, role))
	}
	must[*clientv3.AuthRoleGrantPermissionResponse](t)(admin.RoleGrantPermission(ctx, "tenant", "ann/", "ann0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must[*clientv3.AuthEnableResponse](t)(admin.AuthEnable(ctx))
	if _, err := admin.Put(ctx, "ann/k", ""); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("without a user: %v", err)
	}
	login := func(user string, addrs ...string) *clientv3.Client {
		c := must[*clientv3.Client](t)(clientv3.New(clientv3.Config{Endpoints: addrs, Username: user, Password: user + "'s password", Logger: zap.NewNop()}))
		t.Cleanup(func() { c.Close() })
		return c
	}
	for _, addr := range addrs {
		for { // until this member knows that authentication is enabled
			if _, err := connect(t, addr).Get(ctx, "k"); errors.Is(err, rpctypes.ErrUserEmpty) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
		}
		ann := login("ann", addr)
		must[*clientv3.PutResponse](t)(ann.Put(ctx, "ann/k", addr))
		if _, err := ann.Put(ctx, "bob/k", ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("another tenant's key: %v", err)
		}
		if r := <-ann.Watch(ctx, "", clientv3.WithPrefix()); r.Err() == nil || !strings.Contains(r.Err().Error(), "permission denied") {
			t.Errorf("a watch on all keys: %v", r.Err())
		}
		locks := v3lockpb.NewLockClient(ann.ActiveConnection())
		held := must[*v3lockpb.LockResponse](t)(locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("ann/lock")}))
		must[*v3lockpb.UnlockResponse](t)(locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.Key}))
	}

	root, ann := login("root", addrs...), login("ann", addrs...) // one token for all members
	if all := readAll(ctx, t, root); all.Count != 1 {
		t.Errorf("root sees %v", all.Kvs)
	}
	for _, c := range []*clientv3.Client{root, ann} {
		if _, err := c.Get(ctx, "\x00"); err == nil || !strings.Contains(err.Error(), "reserved") {
			t.Errorf("reading the users as a key: %v", err)
		}
		if _, err := c.Put(ctx, "\x00", ""); err == nil || !strings.Contains(err.Error(), "reserved") {
			t.Errorf("writing the users as a key: %v", err)
		}
	}
	must[*clientv3.AuthUserChangePasswordResponse](t)(root.UserChangePassword(ctx, "ann", "another"))
	for {
		if _, err := ann.Put(ctx, "ann/k", ""); errors.Is(err, rpctypes.ErrAuthFailed) {
			break
		} else if err != nil {
			t.Fatalf("after the password was changed: %v", err)
		}
	}
}

// userClient makes calls the way clientv3 does, requesting a new token when the old one is refused.
type userClient struct {
	*grpc.ClientConn
	tokens map[string]string // by user name
}

func newUserClient(t *testing.T, addr string) *userClient {
	c := must[*grpc.ClientConn](t)(grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials())))
	t.Cleanup(func() { c.Close() })
	return &userClient{c, map[string]string{}}
}

// revisions matches the only part of a response that may differ from etcd's: in a store, each
// change to a user creates a revision.
var revisions = regexp.MustCompile(`\brevision:\d+`)

// call returns the response or the error.
func (c *userClient) call(ctx context.Context, user, password, method string, req proto.Message) string {
	if c.tokens[user] == "" {
		resp, err := pb.NewAuthClient(c).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
		if err != nil && !errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled) {
			return err.Error()
		}
		c.tokens[user] = resp.GetToken()
	}
	withToken := ctx
	if c.tokens[user] != "" && method != "Auth/AuthStatus" { // a store responds to AuthStatus even if the token is invalid
		withToken = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, c.tokens[user])
	}
	resp := responseTo(method)
	err := c.Invoke(withToken, "/etcdserverpb."+method, proto.Clone(req), resp)
	if errors.Is(rpctypes.Error(err), rpctypes.ErrInvalidAuthToken) {
		c.tokens[user] = ""
		return c.call(ctx, user, password, method, req)
	}
	if err != nil {
		return err.Error()
	}
	normalize(resp.ProtoReflect())
	return revisions.ReplaceAllString(fmt.Sprint(resp), "")
}

type userGenerator struct{ generator }

// keys returns a key and the end of a range. etcd requires permissions even for an inverted range,
// although it is empty.
func (g *userGenerator) keys() (key, end []byte) {
	key, end = g.key(), g.end()
	if len(end) > 0 && end[0] > 0 && string(end) <= string(key) {
		end = nil
	}
	return key, end
}

func (g *userGenerator) user() string {
	return []string{"root", "root", "root", "ann", "bob"}[g.IntN(5)]
}
func (g *userGenerator) role() string     { return []string{"root", "reader", "writer"}[g.IntN(3)] }
func (g *userGenerator) password() string { return strings.Repeat("x", 1+g.IntN(5)/4) }

func (g *userGenerator) request() (string, proto.Message) {
	key, end := g.keys()
	switch n := g.IntN(100); {
	case n < 20:
		return "KV/Range", &pb.RangeRequest{Key: key, RangeEnd: end, CountOnly: true, Serializable: g.one(2)}
	case n < 30:
		return "KV/Put", &pb.PutRequest{Key: key}
	case n < 35:
		return "KV/DeleteRange", &pb.DeleteRangeRequest{Key: key, RangeEnd: end}
	case n < 40:
		return "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}}}
	case n < 42:
		return "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 1 + g.Int64N(2), TTL: 1000}
	case n < 44:
		return "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: 1 + g.Int64N(2)}
	case n < 52:
		return "Auth/UserAdd", &pb.AuthUserAddRequest{Name: g.user(), Password: g.password(), Options: &authpb.UserAddOptions{NoPassword: g.one(20)}}
	case n < 54:
		return "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: g.user()}
	case n < 56:
		return "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: g.user(), Password: g.password()}
	case n < 64:
		return "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: g.user(), Role: g.role()}
	case n < 66:
		return "Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: g.user(), Role: g.role()}
	case n < 70:
		return "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: g.role()}
	case n < 71:
		return "Auth/RoleDelete", &pb.AuthRoleDeleteRequest{Role: g.role()}
	case n < 77:
		return "Auth/RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: g.role(),
			Perm: &authpb.Permission{PermType: authpb.Permission_Type(g.IntN(3)), Key: key, RangeEnd: end}}
	case n < 79:
		return "Auth/RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: g.role(), Key: key, RangeEnd: end}
	case n < 83:
		return "Auth/UserGet", &pb.AuthUserGetRequest{Name: g.user()}
	case n < 87:
		return "Auth/RoleGet", &pb.AuthRoleGetRequest{Role: g.role()}
	case n < 89:
		return "Auth/UserList", &pb.AuthUserListRequest{}
	case n < 91:
		return "Auth/RoleList", &pb.AuthRoleListRequest{}
	case n < 97:
		return "Auth/AuthEnable", &pb.AuthEnableRequest{}
	case n < 98:
		return "Auth/AuthDisable", &pb.AuthDisableRequest{}
	}
	return "Auth/AuthStatus", &pb.AuthStatusRequest{}
}
