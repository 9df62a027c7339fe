package etcd_test

import (
	"log/slog"
	"regexp"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
	"github.com/replkv/replkv/replkvtest"
)

func TestAuditLog(t *testing.T) {
	var log logBuffer
	cluster := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) }))
	c, ctx := newUserClient(t, serve(t, cluster.DB(0), etcd.Options{BcryptCost: 4})), within(t, time.Minute)
	const hidden = "no-log-may-show-this"
	all := []byte{0}
	steps := []struct {
		user, password, method string
		request                proto.Message
		line                   string
	}{
		{"root", hidden, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: hidden}, `op=UserAdd name=root .*audit=admin`},
		{"root", hidden, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "carol", Password: hidden}, `op=UserAdd name=carol .*audit=admin`},
		{"root", hidden, "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}, `op=UserGrantRole name=root role=root .*audit=admin`},
		{"root", hidden, "Auth/AuthEnable", &pb.AuthEnableRequest{}, `op=AuthEnable .*audit=admin`},
		{"carol", hidden + "?", "KV/Range", &pb.RangeRequest{Key: []byte("k")}, `op=Authenticate name=carol .*audit=refused`},
		{"carol", hidden, "KV/Put", &pb.PutRequest{Key: []byte("k"), Value: []byte(hidden)}, `op=Put keys=.*k.* user=carol .*audit=refused`},
		{"carol", hidden, "Auth/AuthDisable", &pb.AuthDisableRequest{}, `op=AuthDisable .*user=carol .*audit=refused`},
		{"root", hidden, "KV/Put", &pb.PutRequest{Key: []byte("k"), Value: []byte(hidden)}, ``},
		{"root", hidden, "KV/Range", &pb.RangeRequest{Key: all, RangeEnd: all}, `range read.* user=root .*audit=bulk`},
		{"root", hidden, "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}}}}}, `op=Txn deleted=1 .* user=root .*audit=bulk`},
		{"root", hidden, "Auth/AuthDisable", &pb.AuthDisableRequest{}, `op=AuthDisable .*user=root .*audit=admin`},
	}
	for _, s := range steps {
		c.call(ctx, s.user, s.password, s.method, s.request)
	}
	cluster.Stop(0) // flushes the log
	log.mu.Lock()
	defer log.mu.Unlock()
	for _, s := range steps {
		if !regexp.MustCompile(s.line).Match(log.b.Bytes()) {
			t.Errorf("no line matches %s", s.line)
		}
	}
	if regexp.MustCompile(hidden+`|\$2a\$|JDJh`).Match(log.b.Bytes()) || t.Failed() { // JDJh begins a hash in base64
		t.Errorf("the log lacks a line, or contains a value or a password:\n%s", &log.b)
	}
}
