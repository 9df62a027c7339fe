package firststeps

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"testing"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/transport/peerpb"
)

// dialPEM connects to a member as a program in another language does, with a new credential for the
// prefix shop/.
func (s *site) dialPEM(member, name string, lifetime time.Duration) *grpc.ClientConn {
	a, err := secret.Parse(s.secret)
	s.must(err)
	files, err := a.IssuePEM(secret.Rights{Name: name, Write: []string{"shop/"}, Expires: time.Now().Add(lifetime)})
	s.must(err)
	own, err := tls.X509KeyPair(files.Certificate, files.Key)
	s.must(err)
	cfg := &tls.Config{ServerName: secret.ServerName, RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
	cfg.RootCAs.AppendCertsFromPEM(files.Authorities)
	conn, err := grpc.NewClient("passthrough:///"+member+":1", grpc.WithContextDialer(s.net.Dialer("app")), grpc.WithTransportCredentials(credentials.NewTLS(cfg)))
	s.must(err)
	s.Cleanup(func() { conn.Close() })
	return conn
}

func (s *site) setThrough(conn *grpc.ClientConn, key string) error {
	return errOf(replkvv1.NewKVClient(conn).Set(s.Context(), &replkvv1.SetRequest{Key: []byte(key)}))
}

func (s *site) hasCode(what string, err error, want codes.Code) {
	s.Helper()
	if status.Code(err) != want {
		s.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func TestCredentialInPEM(t *testing.T) {
	run(t, "it has only its rights, on every member", func(s *site) {
		s.cluster()
		for _, member := range []string{"a", "b", "c"} {
			conn := s.dialPEM(member, "shop", time.Hour)
			s.must(s.setThrough(conn, "shop/k"))
			s.hasCode("a write to a foreign prefix", s.setThrough(conn, "billing/k"), codes.PermissionDenied)
			s.hasCode("a read of a foreign prefix", errOf(replkvv1.NewKVClient(conn).Get(s.Context(), &replkvv1.GetRequest{Key: []byte("billing/k")})), codes.PermissionDenied)
			s.hasCode("a removal", errOf(replkvv1.NewClusterClient(conn).Remove(s.Context(), &replkvv1.RemoveRequest{Id: "c"})), codes.PermissionDenied)
		}
	})
	run(t, "it expires, or is locked out", func(s *site) {
		_, refused := s.cluster()
		other := s.dialPEM("a", "other", time.Hour)
		ending := map[string]*grpc.ClientConn{"expired": s.dialPEM("a", "brief", 2*time.Second), "locked out": s.dialPEM("a", "lost", time.Hour)}
		watches := map[string]replkvv1.KV_WatchClient{}
		for why, conn := range ending {
			s.must(s.setThrough(conn, "shop/k"))
			w, err := replkvv1.NewKVClient(conn).Watch(s.Context(), &replkvv1.WatchRequest{Range: &replkvv1.Range{From: []byte("shop/x"), To: []byte("shop/y")}})
			s.must(err)
			s.must(errOf(w.Recv()))
			watches[why] = w
		}
		s.must(os.WriteFile(refused[0], []byte("lost"), 0o600))
		time.Sleep(4 * time.Second)
		s.must(s.setThrough(other, "shop/x"))
		for why, conn := range ending {
			s.hasCode("the watch of a credential that is "+why, errOf(watches[why].Recv()), codes.Unavailable)
			s.hasCode("a write with a credential that is "+why, s.setThrough(conn, "shop/k"), codes.Unavailable)
		}
	})
	run(t, "it cannot make the calls between members", func(s *site) {
		s.cluster()
		conn, one := s.dialPEM("a", "b", time.Hour), strings.Repeat("0", 31)+"1" // it even has the name of a member
		s.must(s.setThrough(conn, "shop/k"))
		ctx := metadata.AppendToOutgoingContext(s.Context(), "replkv-to", "a", "replkv-identity", "1;"+one+";0;b;b:1;"+one+";0;")
		for _, service := range []grpc.ServiceDesc{pb.RaftTransport_ServiceDesc, peerpb.Peer_ServiceDesc} {
			var methods []string
			for _, m := range service.Methods {
				methods = append(methods, m.MethodName)
			}
			for _, m := range service.Streams {
				methods = append(methods, m.StreamName)
			}
			for _, method := range methods {
				err := conn.Invoke(ctx, "/"+service.ServiceName+"/"+method, new(emptypb.Empty), new(emptypb.Empty))
				s.hasCode(method, err, codes.Unauthenticated)
			}
		}
	})
}
