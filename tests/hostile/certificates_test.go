//go:build full && linux

package hostile

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/replkv/replkv/internal/testkit/testcert"
	"github.com/replkv/replkv/transport/peerpb"
)

// A client whose certificate contains the name of a member claims to be that member.
func TestClientAsMember(t *testing.T) {
	c := start(t, secureEnv+"=yes")
	c.survives(bounds{memory: 100, files: 20, usual: time.Second}, func() {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "replkv-to", "m0",
			"replkv-identity", fmt.Sprintf("1;%032x;0;m1;%s;%032x;0;", 0, c.addrs[1], 0))
		conn := c.dial(0)
		for _, service := range []grpc.ServiceDesc{pb.RaftTransport_ServiceDesc, peerpb.Peer_ServiceDesc} {
			refused := func(method string, err error) {
				if code := status.Code(err); code != codes.Unauthenticated && code != codes.PermissionDenied {
					t.Errorf("%s/%s: %v", service.ServiceName, method, err)
				}
			}
			for _, m := range service.Methods {
				refused(m.MethodName, conn.Invoke(ctx, "/"+service.ServiceName+"/"+m.MethodName, &emptypb.Empty{}, &emptypb.Empty{}))
			}
			for _, m := range service.Streams {
				s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/"+service.ServiceName+"/"+m.StreamName)
				if err == nil && !m.ClientStreams { // as with a unary call, gRPC waits for the request
					s.SendMsg(&emptypb.Empty{}) // RecvMsg returns the error
					s.CloseSend()
				}
				if err == nil {
					err = s.RecvMsg(&emptypb.Empty{})
				}
				refused(m.StreamName, err)
			}
		}
	})
}

// A client that never completes its TLS handshakes spends less on them than the member does.
func TestTLSHandshakes(t *testing.T) {
	c := start(t, secureEnv+"=yes")
	c.survives(bounds{memory: 200, files: 50, usual: time.Second}, func() {
		stranger := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}
		together(8, func(int) {
			for range 150 {
				conn := c.connect(0)
				tls.Client(conn, stranger).Handshake() // fails, because the member requires a certificate
				conn.Close()
			}
		})
	})
}

// certify writes the certificates of all members and their authorities to the cluster's directory.
// It returns the TLS configuration for clients.
func (c *cluster) certify() *tls.Config {
	c.t.Helper()
	byMembers, byClients := c.issue(nil, "members"), c.issue(nil, "clients")
	for i := range members {
		c.issue(byMembers, fmt.Sprint("m", i))
	}
	return &tls.Config{Certificates: []tls.Certificate{*c.issue(byClients, "m1")}, RootCAs: testcert.Pool(byMembers), ServerName: "m0", InsecureSkipVerify: true}
}

// issue creates a certificate that is signed by another one, or by itself if by is nil. It writes
// the certificate to the cluster's directory, unless that already contains one with the same name.
func (c *cluster) issue(by *tls.Certificate, name string) *tls.Certificate {
	c.t.Helper()
	cert := testcert.Issue(c.t, by, x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}})
	at := filepath.Join(c.dir, name)
	if _, err := os.Stat(at + ".crt"); err != nil {
		testcert.Write(c.t, cert, at+".crt", at+".key")
	}
	return cert
}
