//go:build full

package upgrade

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
)

// These are the callers that a member completes a handshake with.
const (
	monitor  = "status only"
	reader   = "read only"
	outsider = "another prefix"
	writer   = "the prefix"
	holder   = "the secret"
)

var (
	readers = []string{reader, writer, holder}
	writers = []string{writer, holder}
	keyless = []string{outsider, writer, holder}
	admins  = []string{holder}
)

// lease is 524295, which looks like an ID that Grant has drawn.
const lease = kvimpl.DrawnBit + 7

// methods has a request for each method, and the callers who may send it. KEY and RANGE are below
// the prefix, and the lease has a key there. No request succeeds in changing the members.
var methods = map[protoreflect.FullName]struct {
	request string
	allowed []string
}{
	"replkv.v1.KV.Get":         {`{"key": KEY}`, readers},
	"replkv.v1.KV.GetMany":     {`{"keys": [KEY]}`, readers},
	"replkv.v1.KV.Scan":        {`{"range": RANGE}`, readers},
	"replkv.v1.KV.Watch":       {`{"range": RANGE, "afterRevision": 1}`, readers},
	"replkv.v1.KV.Count":       {`{"range": RANGE}`, readers},
	"replkv.v1.KV.Revision":    {`{}`, []string{monitor, reader, outsider, writer, holder}},
	"replkv.v1.KV.Set":         {`{"key": KEY}`, writers},
	"replkv.v1.KV.Add":         {`{"key": KEY, "delta": 1}`, writers},
	"replkv.v1.KV.Delete":      {`{"key": KEY}`, writers},
	"replkv.v1.KV.DeleteRange": {`{"range": RANGE}`, writers},
	"replkv.v1.KV.Txn":         {`{"otherwise": [{"txn": {"then": [{"put": {"key": KEY}}]}}]}`, writers},
	"replkv.v1.KV.OpenSession": {`{}`, keyless},
	"replkv.v1.KV.Announce":    {`{}`, keyless},
	"replkv.v1.KV.Write":       {`{"session": SESSION, "seq": 1, "operations": [{"set": {"key": KEY}}]}`, writers},

	"replkv.v1.TextKV.Get":    {`{"key": "billing/k"}`, readers},
	"replkv.v1.TextKV.Set":    {`{"key": "billing/k"}`, writers},
	"replkv.v1.TextKV.Delete": {`{"key": "billing/k"}`, writers},

	"replkv.v1.Lease.Grant":      {`{"ttlMs": 60000}`, keyless},
	"replkv.v1.Lease.Revoke":     {`{"id": 524295}`, writers},
	"replkv.v1.Lease.KeepAlive":  {`{"id": 524295}`, writers},
	"replkv.v1.Lease.TimeToLive": {`{"id": 524295, "keys": true}`, readers},
	"replkv.v1.Lease.Leases":     {`{}`, admins},

	"replkv.v1.Cluster.Status":             {`{}`, []string{monitor, holder}},
	"replkv.v1.Cluster.Members":            {`{}`, []string{monitor, holder}},
	"replkv.v1.Cluster.AddVoter":           {`{}`, admins},
	"replkv.v1.Cluster.AddNonvoter":        {`{}`, admins},
	"replkv.v1.Cluster.Promote":            {`{"id": "nobody"}`, admins},
	"replkv.v1.Cluster.Remove":             {`{"id": "nobody"}`, admins},
	"replkv.v1.Cluster.TransferLeadership": {`{"to": "nobody"}`, admins},
	"replkv.v1.Cluster.Compact":            {`{"revision": 9000000000}`, admins},
	"replkv.v1.Cluster.Backup":             {`{}`, admins},
	"replkv.v1.Cluster.Upgrade":            {`{}`, admins},
	"replkv.v1.Cluster.Scrub":              {`{}`, admins},
	"replkv.v1.Cluster.AcceptData":         {`{}`, admins},

	// Every caller claims to be the member b, which is also the name of each credential.
	"replkv.peer.v1.Peer.Confirm":    {`{}`, admins},
	"replkv.peer.v1.Peer.ReadIndex":  {`{}`, admins},
	"replkv.peer.v1.Peer.Forward":    {`{}`, admins},
	"replkv.peer.v1.Peer.Hello":      {`{}`, admins},
	"replkv.peer.v1.Peer.Join":       {`{}`, admins},
	"replkv.peer.v1.Peer.Change":     {`{}`, admins},
	"replkv.peer.v1.Peer.Leases":     {`{}`, admins},
	"replkv.peer.v1.Peer.Compare":    {`{}`, admins},
	"replkv.peer.v1.Peer.FetchState": {`{}`, admins},
	"replkv.peer.v1.Peer.Turn":       {`{}`, admins},

	"RaftTransport.AppendEntries":         {`{}`, admins},
	"RaftTransport.AppendEntriesPipeline": {`{}`, admins},
	"RaftTransport.RequestVote":           {`{}`, admins},
	"RaftTransport.RequestPreVote":        {`{}`, admins},
	"RaftTransport.TimeoutNow":            {`{}`, admins},
	"RaftTransport.InstallSnapshot":       {`{}`, admins},
}

func TestCredentials(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	text := secret.Generate()
	db := sure(replkv.Open(replkv.Config{Dir: t.TempDir(), Peers: "a=" + l.Addr().String(), Listener: l, Secret: text, ElectionTimeout: 100 * time.Millisecond}))
	defer db.Close()
	tryEveryMethod(t, l.Addr().String(), text)
}

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// callers returns the TLS of each kind of caller. None of them verifies the server, so that each
// presents its certificate.
func callers(text string) map[string]*tls.Config {
	issue := func(text string, lifetime time.Duration, r secret.Rights) *tls.Config {
		r.Name, r.Expires = "b", time.Now().Add(lifetime)
		return sure(secret.ParseCaller(sure(sure(secret.Parse(text)).Issue(r)))).TLS
	}
	everything := secret.Rights{Write: []string{""}, Status: true}
	out := map[string]*tls.Config{
		"none":            {InsecureSkipVerify: true},
		"expired":         issue(text, -time.Minute, everything),
		"another cluster": issue(secret.Generate(), time.Hour, everything),
		monitor:           issue(text, time.Hour, secret.Rights{Status: true}),
		reader:            issue(text, time.Hour, secret.Rights{Read: []string{"billing/"}}),
		outsider:          issue(text, time.Hour, secret.Rights{Write: []string{"billing2/", "billing/sub/"}}),
		writer:            issue(text, time.Hour, secret.Rights{Write: []string{"billing/"}}),
		holder:            sure(secret.Parse(text)).Member("b"),
	}
	for _, cfg := range out {
		cfg.VerifyPeerCertificate = nil
	}
	return out
}

// allMethods returns the methods of all services that are linked into a program with replkv, apart
// from gRPC's own.
func allMethods() (out []protoreflect.MethodDescriptor) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			if s := file.Services().Get(i); !strings.HasPrefix(string(s.FullName()), "grpc.") {
				for j := range s.Methods().Len() {
					out = append(out, s.Methods().Get(j))
				}
			}
		}
	}
	return out
}

// tryEveryMethod calls a member with each kind of caller.
func tryEveryMethod(t *testing.T, addr, text string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
	defer cancel()
	db := sure(client.Dial(client.Config{Endpoints: []string{addr}, Secret: text}))
	defer db.Close()
	conns := map[string]*grpc.ClientConn{}
	for who, cfg := range callers(text) {
		conns[who] = sure(grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(credentials.NewTLS(cfg))))
		defer conns[who].Close()
	}
	all := allMethods()
	if len(all) != len(methods) {
		t.Errorf("the table has %d rows for %d methods", len(methods), len(all))
	}
	quoted := func(s string) string { return `"` + base64.StdEncoding.EncodeToString([]byte(s)) + `"` }
	changed := true
	for _, method := range all {
		row, ok := methods[method.FullName()]
		if !ok {
			t.Errorf("%s has no row", method.FullName())
			continue
		}
		for who, conn := range conns {
			if changed {
				if _, err := db.Grant(ctx, time.Hour, kv.WithLeaseID(lease)); err != nil && !errors.Is(err, kv.ErrConflict) {
					t.Fatal(err)
				}
				sure(db.Set(ctx, "billing/k", []byte("1"), kv.WithLease(lease)))
			}
			var session []byte
			if strings.Contains(row.request, "SESSION") {
				session = sure(replkvv1.NewKVClient(conns[holder]).OpenSession(ctx, &replkvv1.OpenSessionRequest{})).Session
			}
			request := strings.NewReplacer("KEY", quoted("billing/k"), "SESSION", quoted(string(session)),
				"RANGE", fmt.Sprintf(`{"from": %s, "to": %s}`, quoted("billing/"), quoted("billing0"))).Replace(row.request)
			before := sure(db.Revision(ctx))
			err := invoke(ctx, conn, method, request)
			changed = sure(db.Revision(ctx)) != before
			allowed := slices.Contains(row.allowed, who)
			if isRefusal(err) == allowed || !allowed && changed {
				t.Errorf("%s with %s: %v, and data changed: %v; want allowed: %v", method.FullName(), who, err, changed, allowed)
			}
		}
	}
}

// isRefusal reports whether a call has failed because of who made it.
func isRefusal(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unauthenticated || s.Code() == codes.PermissionDenied && strings.Contains(s.Message(), "credential") ||
		s.Code() == codes.Unavailable && (strings.Contains(s.Message(), "tls:") || strings.Contains(s.Message(), "connection error") || strings.Contains(s.Message(), "tcp"))
}

// invoke sends one request, and returns the error of the first response.
func invoke(ctx context.Context, conn *grpc.ClientConn, method protoreflect.MethodDescriptor, request string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, out := dynamicpb.NewMessage(method.Input()), dynamicpb.NewMessage(method.Output())
	if err := protojson.Unmarshal([]byte(request), in); err != nil {
		panic(err)
	}
	name := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
	if zeros := strings.Repeat("0", 31); transport.IsPeerMethod(name) {
		ctx = metadata.AppendToOutgoingContext(ctx, "replkv-to", "a", "replkv-identity", "1;"+zeros+"1;0;b;127.0.0.1:1;"+zeros+"1;0;")
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, name)
	if err != nil {
		return err
	}
	if err := errors.Join(stream.SendMsg(in), stream.CloseSend()); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := stream.RecvMsg(out); err != nil {
		return err
	}
	if text := out.String(); method.Name() == "Write" && strings.Contains(text, "permission denied") { // a batch has an error for each operation
		return status.Error(codes.PermissionDenied, text)
	}
	return nil
}
