package client

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/replkv/replkv/internal/serve/service"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestWhyUnreachable checks that the error returned by a call lists every endpoint and why it could
// not be reached.
func TestWhyUnreachable(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	cert, roots := selfSigned(t, "store.example")
	serve := func(opts ...grpc.ServerOption) string {
		srv := grpc.NewServer(opts...)
		if err := service.Register(srv, kvtest.NewFake(), service.Options{}); err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go srv.Serve(l)
		t.Cleanup(srv.Stop)
		return l.Addr().String()
	}
	plain := serve()
	secure := serve(grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{cert}})))
	mutual := serve(grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: roots})))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	nobody := l.Addr().String()
	l.Close()

	trusting := &tls.Config{RootCAs: roots, ServerName: "store.example"}
	for name, c := range map[string]struct {
		addr string
		tls  *tls.Config
		want string
	}{
		"refused":            {nobody, nil, "connection refused"},
		"plain to TLS":       {secure, nil, "may use TLS, but Config.TLS is not set"},
		"TLS to plain":       {plain, trusting, "does not use TLS, but Config.TLS is set"},
		"no certificate":     {mutual, trusting, "may require a certificate"},
		"unknown authority":  {secure, &tls.Config{ServerName: "store.example"}, "unknown authority"},
		"another name":       {secure, &tls.Config{RootCAs: roots, ServerName: "other.example"}, "not other.example"},
		"beside a live host": {nobody + " " + plain, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			client, err := Dial(Config{Endpoints: strings.Fields(c.addr), TLS: c.tls, Insecure: c.tls == nil, RequestTimeout: 2 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			_, err = client.Revision(t.Context())
			if name == "refused" { // the client keeps trying until the timeout
				_, setErr := client.Set(t.Context(), "k", nil)
				err = errors.Join(err, setErr)
			}
			if c.want == "" && err == nil {
				return
			}
			if err == nil || c.want == "" {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			for line := range strings.Lines(err.Error()) {
				if !strings.Contains(line, c.addr+": ") || !strings.Contains(line, c.want) {
					t.Errorf("got %s, want %q", line, c.want)
				}
			}
		})
	}
}
