package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/process"
)

// audited is a member with authentication, its log, and a client for root.
type audited struct {
	*testMember
	log  process.Log
	root *clientv3.Client
}

func startAudited(t *testing.T, flags ...string) *audited {
	t.Parallel()
	a := &audited{testMember: newTestMember(t, "a", "http")}
	running, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- run(running, a.flags(append(flags, a.advertise(), "--bcrypt-cost=4")...), noEnv, io.Discard, &a.log)
	}()
	t.Cleanup(func() { stop(); <-done })
	ctx, c := patient(t), connect(t, a.client)
	awaitMembers(t, ctx, c, a.String())
	must(t)(c.UserAdd(ctx, "root", "x"))
	must(t)(c.UserGrantRole(ctx, "root", "root"))
	must(t)(c.AuthEnable(ctx))
	var err error
	if a.root, err = clientv3.New(clientv3.Config{Endpoints: []string{a.client}, Username: "root", Password: "x", Logger: zap.NewNop()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.root.Close() })
	return a
}

// lines returns the lines of the log that contain a text.
func (a *audited) lines(text string) (out string) {
	time.Sleep(100 * time.Millisecond)
	for line := range strings.Lines(a.log.String()) {
		if strings.Contains(line, text) {
			out += line
		}
	}
	return out
}

func TestAuditLogNamesKeysInJSON(t *testing.T) {
	for _, format := range []string{"console", "json"} { // the first is the control
		t.Run(format, func(t *testing.T) {
			a, ctx := startAudited(t, "--log-format="+format), patient(t)
			must(t)(a.root.Put(ctx, "billing/k", "v"))
			must(t)(a.root.Delete(ctx, "billing/", clientv3.WithPrefix()))
			must(t)(a.root.RoleAdd(ctx, "r"))
			must(t)(a.root.RoleGrantPermission(ctx, "r", "billing/", "billing0", clientv3.PermissionType(clientv3.PermReadWrite)))
			for _, event := range []string{"range deleted", "RoleGrantPermission"} {
				if got := a.lines(event); !strings.Contains(got, "billing/") {
					t.Errorf("the line does not name the keys: %s", got)
				}
			}
		})
	}
}

func TestAuditLogNamesCallersOfTheGateway(t *testing.T) {
	a := startAudited(t)
	connect(t, a.client).Authenticate(patient(t), "by-grpc", "wrong") // the control
	res, err := http.Post(a.client+"/v3/auth/authenticate", "application/json", strings.NewReader(`{"name": "by-json", "password": "wrong"}`))
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	for _, name := range []string{"by-grpc", "by-json"} {
		if got := a.lines("name=" + name); !strings.Contains(got, "by=127.0.0.1:") {
			t.Errorf("the line does not have the caller's address: %s", got)
		}
	}
}

// replkv-etcd adds the attribute user.
func TestAuditLogNamesTheUser(t *testing.T) {
	a, ctx := startAudited(t), patient(t)
	for range 3 {
		must(t)(a.root.Put(ctx, "k", "v"))
	}
	must(t)(a.root.RoleAdd(ctx, "r")) // the control
	must(t)(a.root.Compact(ctx, 4))
	conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(a.client, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("root:x"))) // as --etcd-user does
	must(t)(replkvv1.NewClusterClient(conn).Scrub(ctx, &replkvv1.ScrubRequest{}))
	backup, err := replkvv1.NewClusterClient(conn).Backup(ctx, &replkvv1.BackupRequest{})
	if err != nil {
		t.Fatal(err)
	}
	must(t)(backup.Recv())
	for _, event := range []string{"op=RoleAdd", "history compacted", "scrub requested", "backup started"} {
		if got := a.lines(event); !strings.Contains(got, "user=root") {
			t.Errorf("%s does not name the user: %s", event, got)
		}
	}
}

func TestAuditLogHidesPasswordsInURLs(t *testing.T) {
	a := startAudited(t)
	const password = "no-log-may-show-this"
	_, err := a.root.MemberAdd(patient(t), []string{strings.Replace(freeURL(t, "http"), "//", "//ann:"+password+"@", 1)})
	if got := a.lines(password); got != "" {
		t.Errorf("after %v, the log has: %s", err, got)
	}
}

// An attempt to join without being added must leave a trace at the leader.
func TestAuditLogHasRefusedJoins(t *testing.T) {
	a := startAudited(t)
	ctx := patient(t)
	b := newTestMember(t, "b", "http")
	before := len(a.log.String())
	join := b.flags(b.advertise(), "--initial-cluster-state=existing", fmt.Sprintf("--initial-cluster=a=%s,b=%s", a.peer, b.peer))
	if err := run(ctx, join, noEnv, io.Discard, io.Discard); err == nil {
		t.Fatal("the command has joined")
	}
	var log process.Log
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir(), ID: "b", Addr: strings.TrimPrefix(b.peer, "http://"), Listen: "127.0.0.1:0", InsecurePeers: true,
		Join: []string{strings.TrimPrefix(a.peer, "http://")}, ClusterToken: "etcd-cluster", Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for !strings.Contains(fmt.Sprint(log.String(), db.Err()), "must add it first") {
		if time.Sleep(5 * time.Millisecond); ctx.Err() != nil {
			t.Fatal("the leader has not refused the member")
		}
	}
	if a.lines("audit=refused") == "" {
		t.Errorf("two joins were refused, and since then the leader has logged: %q", a.log.String()[before:])
	}
}
