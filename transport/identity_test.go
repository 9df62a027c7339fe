package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/testkit/testcert"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/memnet"
)

func TestIdentityIsChecked(t *testing.T) {
	refused := errors.New("refused by state")
	check := func(id Identity) error {
		if slices.Contains(id.Starts, Start{Number: 99, Boot: 7}) {
			return refused
		}
		return nil
	}
	for _, c := range []struct {
		name   string
		change func(*setup) // changes the caller's configuration
		id     string       // the member that the caller intends to reach
		want   codes.Code
	}{
		{"right", func(*setup) {}, "b", codes.OK},
		{"cluster", func(c *setup) { c.Cluster[3]++ }, "b", codes.FailedPrecondition},
		{"group", func(c *setup) { c.Group = 1 }, "b", codes.FailedPrecondition},
		{"addressee", func(*setup) {}, "c", codes.FailedPrecondition},
		{"state", func(c *setup) { c.Starts = []Start{{Number: 1, Boot: 1}, {Number: 99, Boot: 7}} }, "b", codes.PermissionDenied},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, n *memnet.Network) {
				a, b := start(t, n, "a", c.change), start(t, n, "b", withHandler, func(c *setup) { c.CheckPeer = check })
				consume(t, b, echo)
				for _, call := range []func() error{
					func() error {
						return a.AppendEntries(raft.ServerID(c.id), "b:1", appendHeartbeat("a"), &raft.AppendEntriesResponse{})
					},
					func() error {
						return a.AppendEntries(raft.ServerID(c.id), "b:1", appendRequest("a", entries(0, 1, 1)), &raft.AppendEntriesResponse{})
					},
					func() error {
						return a.InstallSnapshot(raft.ServerID(c.id), "b:1", snapshotRequest("a", 1<<20), &raft.InstallSnapshotResponse{}, io.LimitReader(endless{}, 1<<20))
					},
				} {
					if err := call(); status.Code(err) != c.want {
						t.Errorf("%v", err)
					}
				}
				_, _, err := a.Confirm(t.Context(), c.id, "b:1", 1)
				switch {
				case c.want == codes.FailedPrecondition && (!errors.Is(err, kv.ErrWrongCluster) || kv.OutcomeOf(err) != kv.OutcomeNotDone):
					t.Errorf("Confirm: %v", err)
				case (err == nil) != (c.want == codes.OK):
					t.Errorf("Confirm: %v", err)
				}
			})
		})
	}
}

func TestMissingOrTornIdentity(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		full := start(t, n, "x").outgoing(context.Background(), "b")
		md, _ := metadata.FromOutgoingContext(full)
		check := func(b *Transport, md metadata.MD, want codes.Code) {
			t.Helper()
			_, err := b.authenticate(metadata.NewIncomingContext(t.Context(), md))
			if status.Code(err) != want {
				t.Errorf("%v: %v", md, err)
			}
		}
		open := start(t, n, "b")
		check(open, md, codes.OK)
		check(open, nil, codes.OK) // a plain Jille node
		for k := range md {
			torn := md.Copy()
			delete(torn, k)
			if k != keyRelease { // without it, the handler refuses the peer as too old
				check(open, torn, codes.PermissionDenied)
			}
			torn[k] = []string{"nonsense", "twice"}
			check(open, torn, codes.PermissionDenied)
		}
		cfg := testConfig("b", "b:1")
		cfg.Insecure, cfg.TLS = false, &tls.Config{}
		closed, err := attached(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer closed.Close()
		check(closed, nil, codes.PermissionDenied)
		check(closed, md, codes.Unauthenticated) // no certificate
	})
}

func TestUpdateIdentity(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		a, b := start(t, n, "a", func(c *setup) { c.Cluster = [16]byte{} }), start(t, n, "b", withHandler)
		if _, _, err := a.Confirm(t.Context(), "b", "b:1", 1); !errors.Is(err, kv.ErrNoLeader) {
			t.Fatal(err)
		}
		a.UpdateIdentity(func(id *Identity) { id.Cluster, id.Since = b.cfg.Cluster, 1 })
		if _, _, err := a.Confirm(t.Context(), "b", "b:1", 1); err != nil {
			t.Fatal(err)
		}
	})
}

// authority issues certificates.
type authority struct{ cert *tls.Certificate }

func newAuthority(t *testing.T) *authority {
	return &authority{testcert.Issue(t, nil, x509.Certificate{Subject: pkix.Name{CommonName: "ca"}})}
}

func (a *authority) pool() *x509.CertPool { return testcert.Pool(a.cert) }

// member returns a TLS configuration for a member. Its certificate has the DNS name id and a URI.
func (a *authority) member(t *testing.T, id string) *tls.Config {
	t.Helper()
	return a.issue(t, id, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth)
}

func (a *authority) issue(t *testing.T, id string, usage ...x509.ExtKeyUsage) *tls.Config {
	t.Helper()
	c := testcert.Issue(t, a.cert, x509.Certificate{DNSNames: []string{id}, URIs: []*url.URL{{Scheme: "spiffe", Host: "x", Path: id}}, ExtKeyUsage: usage})
	return &tls.Config{Certificates: []tls.Certificate{*c}, RootCAs: a.pool(), ClientCAs: a.pool(), MinVersion: tls.VersionTLS13}
}

// startTLS starts a member whose server also accepts certificates from a second authority, which
// issues them to the application's own clients.
func startTLS(t *testing.T, n *memnet.Network, cfg setup, served *tls.Config, also *authority) *Transport {
	t.Helper()
	l, err := n.Listen(cfg.Addr)
	if err != nil {
		t.Fatal(err)
	}
	served = served.Clone()
	served.ClientAuth = tls.VerifyClientCertIfGiven
	served.ClientCAs = served.ClientCAs.Clone()
	served.ClientCAs.AddCert(also.cert.Leaf)
	tr, err := attached(cfg)
	if err != nil {
		t.Fatal(err)
	}
	srv := grpc.NewServer(grpc.Creds(credentials.NewTLS(served)))
	if err := tr.Register(srv); err != nil {
		t.Fatal(err)
	}
	go srv.Serve(l)
	t.Cleanup(func() { tr.Close(); srv.Stop() })
	return tr
}

func TestCertificates(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	uri := func(c *x509.Certificate) (string, error) {
		if len(c.URIs) == 0 {
			return "", errors.New("no URI")
		}
		return strings.TrimPrefix(c.URIs[0].Path, "/"), nil
	}
	both := func(id string, roots, signer *authority) *tls.Config {
		c := signer.member(t, id)
		c.RootCAs, c.ClientCAs = roots.pool(), roots.pool()
		return c
	}
	for _, c := range []struct {
		name   string
		caller *tls.Config
		served *tls.Config
		peerID func(*x509.Certificate) (string, error)
		ok     bool
	}{
		{"right", ours.member(t, "a"), ours.member(t, "b"), nil, true},
		{"right, own names", ours.member(t, "a"), ours.member(t, "b"), uri, true},
		{"caller has another member's certificate", ours.member(t, "c"), ours.member(t, "b"), nil, false},
		{"caller has another member's certificate, own names", ours.member(t, "c"), ours.member(t, "b"), uri, false},
		{"caller of another authority", both("a", ours, theirs), ours.member(t, "b"), nil, false},
		{"caller with a certificate for clients only", ours.issue(t, "a", x509.ExtKeyUsageClientAuth), ours.member(t, "b"), nil, false},
		{"caller without certificate", &tls.Config{RootCAs: ours.pool()}, ours.member(t, "b"), nil, false},
		{"server has another member's certificate", ours.member(t, "a"), ours.member(t, "c"), nil, false},
		{"server has another member's certificate, own names", ours.member(t, "a"), ours.member(t, "c"), uri, false},
		{"server of another authority", ours.member(t, "a"), theirs.member(t, "b"), nil, false},
		{"server of another authority, own names", ours.member(t, "a"), theirs.member(t, "b"), uri, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := memnet.New()
			config := func(id string, tc *tls.Config) setup {
				cfg := testConfig(id, id+":1")
				cfg.Insecure, cfg.TLS, cfg.PeerID, cfg.Dial = false, tc, c.peerID, n.Dialer(id)
				return cfg
			}
			bcfg := config("b", ours.member(t, "b"))
			withHandler(&bcfg)
			b := startTLS(t, n, bcfg, c.served, theirs)
			consume(t, b, echo)
			a, err := attached(config("a", c.caller))
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			for _, name := range []string{"AppendEntries", "heartbeat", "Confirm"} {
				if err := calls(a)[name].call(); (err == nil) != c.ok {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
}

// TestAuthorityIsReplaced uses a connection whose certificate was issued by an authority that is no
// longer accepted. When a call is refused for the first time, it must be retried with the newest
// certificate. If the retry is refused too, the peer must not be dialed more than once per second.
func TestAuthorityIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		old, next := newAuthority(t), newAuthority(t)
		both := old.pool()
		both.AddCert(next.cert.Leaf)
		var trusted atomic.Pointer[x509.CertPool]
		trusted.Store(both)
		var issuer atomic.Pointer[authority]
		issuer.Store(old)
		var dials atomic.Int32
		config := func(id string) setup {
			cfg := testConfig(id, id+":1")
			withHandler(&cfg)
			cfg.Insecure, cfg.CAs = false, trusted.Load
			cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				dials.Add(1)
				return n.Dialer(id)(ctx, addr)
			}
			cfg.TLS = &tls.Config{GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				return &issuer.Load().member(t, id).Certificates[0], nil
			}}
			return cfg
		}
		served := next.member(t, "b")
		b := startTLS(t, n, config("b"), served, old)
		consume(t, b, echo)
		a, err := attached(config("a"))
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		names := []string{"AppendEntries", "heartbeat", "Confirm"}
		for _, name := range names {
			if err := calls(a)[name].call(); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		trusted.Store(next.pool())
		time.Sleep(2 * streamAge) // streams are only checked when they are opened
		before := dials.Load()
		for range 100 {
			for _, name := range names {
				if calls(a)[name].call() == nil {
					t.Fatalf("%s: allowed", name)
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
		if n := dials.Load() - before; n > 2*6 { // two lanes for five seconds
			t.Errorf("%d dials in 5 s", n)
		}
		time.Sleep(2 * time.Second)
		issuer.Store(next)
		for _, name := range names {
			if err := calls(a)[name].call(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// TestValidAddr checks that an address reaches the peer unchanged if and only if ValidAddr accepts
// it.
func TestValidAddr(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		a := start(t, n, "a", func(c *setup) { c.Handler = handler{} })
		for _, c := range []string{" ", "~", "[", "=", ",", ";", "\t", "\n", "\x00", "\x7f", "\xff", "ö"} {
			host := "b" + c + "x"
			addr, told := host+":1", ""
			l, err := n.Listen(addr)
			if err != nil {
				t.Fatal(err)
			}
			cfg := testConfig("b", addr)
			cfg.Handler, cfg.Dial = handler{}, n.Dialer(host)
			b := startOn(t, l, cfg)
			id, _, answered := a.Hello(t.Context(), addr) // sent with a response
			_, _, asked := b.Hello(t.Context(), "a:1")    // sent with a request
			if answered == nil && asked == nil {
				told = id.Addr
			}
			if (told == addr) != ValidAddr(addr) {
				t.Errorf("ValidAddr(%q) is %v; told %q; answered %v, asked %v", addr, ValidAddr(addr), id.Addr, answered, asked)
			}
		}
	})
}
