package main

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/internal/testkit/testcert"
	"github.com/replkv/replkv/tlsfiles"
	"github.com/replkv/replkv/transport/peerpb"
)

// With certificates, nodes and clients authenticate each other on the same port.
func TestCertificates(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	procs := startThree(t, func(id string) []string { return ca.flags(t, id) })
	for _, p := range procs {
		kv := replkvv1.NewTextKVClient(p.dial(t))
		if _, err := kv.Set(t.Context(), &replkvv1.TextSetRequest{Key: "k", Value: "v"}); err != nil {
			t.Fatal(err)
		}
	}
	conn, err := grpc.NewClient(procs[0].opts.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := replkvv1.NewTextKVClient(conn).Get(t.Context(), &replkvv1.TextGetRequest{Key: "k"}); err == nil {
		t.Error("a client without TLS was served")
	}
}

// A node must not be able to join with a client's certificate. With a member's certificate, it can
// join only once an operator has added the member's ID.
func TestJoiningNeedsPermission(t *testing.T) {
	t.Parallel()
	ca, clients := newAuthority(t), newAuthority(t)
	clientCA := filepath.Join(clients.dir, "ca.pem")
	procs := startThree(t, func(id string) []string { return append(ca.flags(t, id), "-client-ca", clientCA) })

	files, err := tlsfiles.Load(nil, clients.flags(t, "1")[3], clients.flags(t, "1")[5], filepath.Join(ca.dir, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(procs[0].opts.addr, grpc.WithTransportCredentials(credentials.NewTLS(files.TLS())))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := replkvv1.NewTextKVClient(conn).Set(t.Context(), &replkvv1.TextSetRequest{Key: "k", Value: "v"}); err != nil {
		t.Errorf("a client with a certificate of its own authority: %v", err)
	}
	if _, err := replkvv1.NewClusterClient(conn).Remove(t.Context(), &replkvv1.RemoveRequest{Id: "3"}); status.Code(err) != codes.PermissionDenied {
		t.Fatalf("a client removed a member: %v", err)
	}
	// The client's certificate contains the name of node 1, and the client claims to be that node.
	_, err = peerpb.NewPeerClient(conn).Change(t.Context(), &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_MEMBERS})
	if c := status.Code(err); c != codes.PermissionDenied && c != codes.Unauthenticated {
		t.Errorf("a client called the peer service: %v", err)
	}

	join := func(id string, flags []string) *proc {
		l := listen(t)
		return start(t, l, append(flags, "-addr", l.Addr().String(), "-dir", filepath.Join(t.TempDir(), id), "-join", procs[0].opts.addr, id)...)
	}
	stranger := join("4", append(clients.flags(t, "4")[2:], "-ca", filepath.Join(ca.dir, "ca.pem")))
	member := join("5", ca.flags(t, "5"))
	cluster := replkvv1.NewClusterClient(procs[0].dial(t))
	waits := func(p *proc, why string) {
		t.Helper()
		for end := time.Now().Add(30 * time.Second); !strings.Contains(p.stderr.String(), why); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("node %s did not print %q, but %q", p.opts.id, why, p.stderr.String())
			}
		}
	}
	waits(stranger, "certificate")
	waits(member, "must add it first")
	if m, err := cluster.Members(t.Context(), &replkvv1.MembersRequest{}); err != nil || len(m.GetMembers()) != 3 {
		t.Fatalf("%v, %v: a node joined without permission", m, err)
	}
	if m, err := cluster.AddVoter(t.Context(), &replkvv1.AddVoterRequest{Id: "5", Address: member.opts.addr}); err != nil || len(m.GetMembers()) != 4 {
		t.Fatal(m, err)
	}
	member.ready(t)
}

func TestClientsNeedTheirOwnAuthority(t *testing.T) {
	ca := newAuthority(t)
	if _, err := parse(append(ca.flags(t, "1"), "-client-ca", filepath.Join(ca.dir, "ca.pem"), "1")); err == nil || !strings.Contains(err.Error(), "separate authority") {
		t.Error(err)
	}
}

// Nodes must pick up renewed certificates without a restart, so that writes still succeed after the
// first certificates have expired.
func TestRenewedCertificates(t *testing.T) {
	t.Parallel()
	sweep.Long(t, "waits for certificates to expire")
	ca := newAuthority(t)
	ca.life = 10 * time.Second
	procs := startThree(t, func(id string) []string { return ca.flags(t, id) })
	var clients []replkvv1.TextKVClient
	for _, p := range procs {
		clients = append(clients, replkvv1.NewTextKVClient(p.dial(t)))
	}
	renewed := time.Now()
	for began := time.Now(); time.Since(began) < 2*ca.life; time.Sleep(10 * time.Millisecond) {
		for i, kv := range clients {
			if _, err := kv.Set(t.Context(), &replkvv1.TextSetRequest{Key: "k", Value: "v"}); err != nil {
				t.Fatalf("through node %d after %v: %v", i+1, time.Since(began), err)
			}
		}
		if time.Since(renewed) > ca.life/3 {
			for _, p := range procs {
				ca.flags(t, p.opts.id)
			}
			renewed = time.Now()
		}
	}
}

type authority struct {
	life time.Duration // lifetime of the certificates
	dir  string
	cert *tls.Certificate
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{dir: t.TempDir(), life: time.Hour, cert: testcert.Issue(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: "authority"}})}
	testcert.Write(t, a.cert, filepath.Join(a.dir, "ca.pem"), filepath.Join(a.dir, "ca.key"))
	return a
}

// flags creates a certificate for a member and returns the flags for it.
func (a *authority) flags(t *testing.T, id string) []string {
	t.Helper()
	c := testcert.Issue(t, a.cert, x509.Certificate{DNSNames: []string{id}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(a.life),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}})
	cert, key := filepath.Join(a.dir, id+".pem"), filepath.Join(a.dir, id+".key")
	testcert.Write(t, c, cert, key)
	return []string{"-ca", filepath.Join(a.dir, "ca.pem"), "-cert", cert, "-key", key}
}
