// Package wait guards the port of a member that has a secret. Holders of the secret may do
// everything there. The holder of a credential may do what it grants, until it expires or its name
// is refused.
package gate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
)

// interval is how often the connections and the file of refused names are checked.
const interval = time.Second

// Gate is safe for concurrent use.
type Gate struct {
	server  *tls.Config
	anyName func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	file    string // of refused names, or ""
	refused atomic.Pointer[[]string]
	rights  sync.Map // the *secret.Rights for the *x509.Certificate of each connection, because each operation of a batch needs them

	expiring expiring

	mu    sync.Mutex
	conns map[*conn]bool // of holders of credentials
	first chan struct{}  // gets an element when conns is no longer empty
}

// New returns the Gate of the member id. It refuses the names in a file, unless that is "".
func New(a *secret.Authorities, id, file string, log *slog.Logger) (*Gate, error) {
	g := &Gate{file: file, conns: map[*conn]bool{}, first: make(chan struct{}, 1), expiring: expiring{log: log, byName: map[string]lateUse{}}}
	g.server = a.Server(id, g.admits)
	g.anyName = a.ForAnyName
	var names []string
	var err error
	if file != "" {
		names, err = readNames(file)
	}
	g.refused.Store(&names)
	return g, err
}

// Trusts reports whether the caller holds the secret.
func Trusts(ctx context.Context) bool {
	cert := audit.Certificate(ctx)
	return cert != nil && secret.IsHolder(cert)
}

// Authorize allows or refuses a call on a connection that has passed Credentials.
func (g *Gate) Authorize(ctx context.Context, a kv.Access) error {
	cert := audit.Certificate(ctx)
	if cert == nil {
		return errors.New("the caller has no certificate")
	}
	if secret.IsHolder(cert) {
		return nil
	}
	kept, _ := g.rights.Load(cert)
	rights, ok := kept.(*secret.Rights)
	if !ok {
		rights = secret.RightsOf(cert)
	}
	if err := g.admits(rights); err != nil {
		return err
	}
	return rights.Allow(a)
}

func (g *Gate) admits(r *secret.Rights) error {
	switch {
	case time.Now().After(r.Expires):
		return r.Expired()
	case slices.Contains(*g.refused.Load(), r.Name):
		return r.Listed()
	}
	return nil
}

// Run closes the connections whose credential is no longer admitted, until ctx is done.
func (g *Gate) Run(ctx context.Context, log *audit.Log) {
	for {
		g.mu.Lock()
		conns := slices.Collect(maps.Keys(g.conns))
		g.mu.Unlock()
		for _, c := range conns {
			if err := g.admits(c.rights); err != nil {
				g.forget(c)
				c.raw.Close() // closing TLS would wait for a caller that does not read
				log.Record(peer.NewContext(ctx, c.peer), audit.Refused, "connection closed", "error", err)
			} else {
				g.expiring.use(c.rights)
			}
		}
		var tick <-chan time.Time
		if len(conns) > 0 {
			tick = time.After(interval)
		}
		select {
		case <-tick:
		case <-g.first:
		case <-ctx.Done():
			return
		}
	}
}

func (g *Gate) forget(c *conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.conns, c)
	g.rights.Delete(c.cert)
}

// conn is a connection of the holder of a credential.
type conn struct {
	net.Conn
	raw    net.Conn
	peer   *peer.Peer
	cert   *x509.Certificate
	rights *secret.Rights
	gate   *Gate
}

func (c *conn) Close() error {
	c.gate.forget(c)
	return c.Conn.Close()
}

// Credentials returns the credentials for the member's server.
func (g *Gate) Credentials() credentials.TransportCredentials {
	return tracking{credentials.NewTLS(g.server), g}
}

type tracking struct {
	credentials.TransportCredentials
	gate *Gate
}

func (t tracking) Clone() credentials.TransportCredentials {
	return tracking{t.TransportCredentials.Clone(), t.gate}
}

func (t tracking) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, auth, err := t.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	if c := t.gate.track(secured, raw, auth.(credentials.TLSInfo)); c != nil {
		return c, auth, nil
	}
	return secured, auth, nil
}

// HTTPS returns the configuration of a server that admits the same callers as Credentials. It must
// pass their connections to Track.
func (g *Gate) HTTPS() *tls.Config {
	cfg := g.server.Clone()
	cfg.GetCertificate = g.anyName
	return cfg
}

// Track lets Run close a connection that has passed its handshake, until forget is called.
func (g *Gate) Track(secured *tls.Conn) (forget func()) {
	if c := g.track(secured, secured.NetConn(), credentials.TLSInfo{State: secured.ConnectionState()}); c != nil {
		return func() { g.forget(c) }
	}
	return func() {}
}

// track returns nil for a holder of the secret.
func (g *Gate) track(secured, raw net.Conn, auth credentials.TLSInfo) *conn {
	cert := auth.State.PeerCertificates[0]
	rights := secret.RightsOf(cert)
	if rights == nil {
		return nil
	}
	c := &conn{secured, raw, &peer.Peer{Addr: raw.RemoteAddr(), AuthInfo: auth}, cert, rights, g}
	g.rights.Store(cert, rights)
	g.expiring.use(rights)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.conns[c] = true
	if len(g.conns) == 1 {
		select {
		case g.first <- struct{}{}:
		default:
		}
	}
	return c
}
