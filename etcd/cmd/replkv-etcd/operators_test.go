package main

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/testcert"
)

func dialPlain(t *testing.T, url string) *grpc.ClientConn {
	conn, err := grpc.NewClient(strings.TrimPrefix(url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func must(t *testing.T) func(_ any, err error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// enableUsers adds the users root and ann, whose names are their passwords. ann may read and write
// all keys.
func enableUsers(t *testing.T, ctx context.Context, c *clientv3.Client) {
	for _, name := range []string{"root", "ann"} {
		must(t)(c.UserAdd(ctx, name, name))
		must(t)(c.RoleAdd(ctx, name))
		must(t)(c.UserGrantRole(ctx, name, name))
	}
	must(t)(c.RoleGrantPermission(ctx, "ann", "\x00", "\x00", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(t)(c.AuthEnable(ctx))
}

func logIn(t *testing.T, url, name string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, Username: name, Password: name, DialTimeout: time.Minute, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func withPassword(ctx context.Context, pair string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(pair)))
}

// callEmpty calls any method with an empty request. It reads all responses, because a backup that
// is abandoned counts towards the limit on backups for a while.
func callEmpty(ctx context.Context, conn *grpc.ClientConn, method string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	if strings.HasSuffix(method, "/Compact") { // the revision 0 is invalid for every caller
		stream.SendMsg(&replkvv1.CompactRequest{Revision: 1})
	} else {
		stream.SendMsg(&emptypb.Empty{})
	}
	if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
		return err
	}
	for err == nil {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// TestOnlyRootOperates calls every method of replkv's services, and the routes of the status page,
// on both ports.
func TestOnlyRootOperates(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	m := newTestMember(t, "a", "http")
	page := freeURL(t, "http")
	start(t, m.flags(m.advertise(), "--bcrypt-cost=4", "--archive", t.TempDir(), "--status-page", page, "--status-keys")...)
	c := connect(t, m.client)
	must(t)(c.Put(ctx, "visible", "v"))
	enableUsers(t, ctx, c)
	client, peer := dialPlain(t, m.client), dialPlain(t, m.peer)
	token := func(name string) context.Context {
		r, err := pb.NewAuthClient(client).Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: name})
		must(t)(nil, err)
		return metadata.AppendToOutgoingContext(ctx, "token", r.Token)
	}
	strangers := map[string]context.Context{"nobody": ctx, "ann's token": token("ann"), "ann's password": withPassword(ctx, "ann:ann"),
		"a wrong password": withPassword(ctx, "root:ann"), "no password": withPassword(ctx, "root"), "a false token": metadata.AppendToOutgoingContext(ctx, "token", "root")}

	asOperator := map[string]error{}
	protoregistry.GlobalFiles.RangeFilesByPackage("replkv.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for service, j := f.Services().Get(i), 0; j < service.Methods().Len(); j++ {
				method := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name())
				for who, ctx := range strangers {
					code := status.Code(callEmpty(ctx, client, method))
					if want := map[bool]codes.Code{true: codes.PermissionDenied, false: codes.Unimplemented}[service.Name() == "Cluster"]; code != want {
						t.Errorf("%s answers %s with %v", method, who, code)
					}
				}
				if code := status.Code(callEmpty(token("root"), peer, method)); code != codes.Unimplemented {
					t.Errorf("the peer port answers %s with %v", method, code)
				}
				asOperator[method] = errors.Join(callEmpty(token("root"), client, method), callEmpty(withPassword(ctx, "root:root"), client, method))
			}
		}
		return true
	})
	for _, method := range []string{"Status", "Members", "Backup", "Upgrade", "Scrub", "AcceptData"} {
		if err, called := asOperator["/replkv.v1.Cluster/"+method]; !called || err != nil {
			t.Errorf("root cannot call %s: %v", method, err)
		}
	}
	admin, asRoot := replkvv1.NewClusterClient(client), token("root")
	if _, err := admin.AddNonvoter(asRoot, &replkvv1.AddNonvoterRequest{Id: "b", Address: "127.0.0.1:1"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("adding a member without the roster: %v", err)
	}
	if st, err := admin.Status(asRoot, &replkvv1.StatusRequest{}); err != nil || "http://"+st.Members[0].Address != m.client || st.Archive == nil {
		t.Errorf("the status is %v, %v", st, err)
	}

	for _, route := range []string{"/", "/points", "/keys", "/layers", "/key?key=visible", "/static/"} {
		for _, port := range []string{m.client, m.peer} {
			resp, err := http.Get(port + route)
			must(t)(nil, err)
			if resp.Body.Close(); resp.StatusCode != http.StatusNotFound {
				t.Errorf("GET %s%s = %s, want 404", port, route, resp.Status)
			}
		}
	}
	if list := get(ctx, nil, page+"/keys"); !strings.Contains(list, "visible") || strings.Contains(list, "Enabled") {
		t.Errorf("the page's keys: %s", list)
	}
	if users := get(ctx, nil, page+"/key?key=%00"); strings.Contains(users, "Secret") {
		t.Errorf("the page shows the users: %s", users)
	}
}

func TestWarnsBeforeCertificateExpires(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	m := newTestMember(t, "a", "http")
	dir := t.TempDir()
	cert := filepath.Join(dir, "cert")
	key := filepath.Join(dir, "key")
	log := filepath.Join(dir, "log")
	expires := time.Now().Add(time.Hour).Truncate(time.Second)
	testcert.Write(t, testcert.Issue(t, nil, x509.Certificate{NotBefore: expires.AddDate(-1, 0, 0), NotAfter: expires}), cert, key)
	start(t, m.flags(m.advertise(), "--listen-client-urls", m.client+","+freeURL(t, "https"), "--cert-file", cert, "--key-file", key, "--log-outputs", log)...)
	eventually(t, ctx, func() error {
		text, _ := os.ReadFile(log)
		st, err := replkvv1.NewClusterClient(dialPlain(t, m.client)).Status(ctx, &replkvv1.StatusRequest{})
		if err != nil || !strings.Contains(string(text), "expires soon") || !st.CertificateExpires.AsTime().Equal(expires) {
			return errors.Join(err, fmt.Errorf("the status has %v, and the log %s", st.GetCertificateExpires(), text))
		}
		return nil
	})
}
