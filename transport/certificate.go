package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/credentials"
	grpcpeer "google.golang.org/grpc/peer"
)

// checkCertificate checks that the caller's certificate was issued to the member with this ID. The
// server may belong to the application and may also accept certificates meant for other services,
// so checkCertificate verifies the chain again, this time against the cluster's own CAs.
func (t *Transport) checkCertificate(ctx context.Context, id string) error {
	p, ok := grpcpeer.FromContext(ctx)
	if !ok {
		return errors.New("no peer information")
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.PeerCertificates) == 0 {
		return errors.New("no client certificate")
	}
	if err := t.verifyClient(info.State); err != nil {
		return err
	}
	return t.certificateIsFor(info.State.PeerCertificates[0], id)
}

// errNoAuthorities keeps a nil result of Config.CAs from selecting the system's authorities.
var errNoAuthorities = errors.New("PeerCAs returned no authorities")

func (t *Transport) verifyClient(state tls.ConnectionState) error {
	var pool *x509.CertPool
	switch c := t.cfg.TLS; {
	case t.cfg.CAs != nil:
		pool = t.cfg.CAs()
	case c != nil:
		if pool = c.ClientCAs; pool == nil {
			pool = c.RootCAs
		}
	}
	if pool == nil && t.cfg.CAs != nil {
		return errNoAuthorities
	}
	leaf := state.PeerCertificates[0]
	if v, ok := t.verified.get(leaf); ok && v.by == pool && time.Now().Before(v.until) {
		return nil
	}
	until, err := verifyChain(state.PeerCertificates, pool)
	if err == nil {
		t.verified.put(leaf, verified{pool, until})
	}
	return err
}

// verified caches the result of a successful verifyChain, which takes longer than a small RPC.
type verified struct {
	by    *x509.CertPool
	until time.Time
}

// certificateIsFor checks that a verified certificate was issued to the member with this ID.
func (t *Transport) certificateIsFor(cert *x509.Certificate, id string) error {
	if t.cfg.PeerID == nil {
		if !slices.Contains(cert.DNSNames, id) {
			return fmt.Errorf("the certificate is for %q, not for %q", cert.DNSNames, id)
		}
		return nil
	}
	got, err := t.cfg.PeerID(cert)
	if err != nil {
		return err
	}
	if got != id {
		return fmt.Errorf("the certificate is for %q, not for %q", got, id)
	}
	return nil
}

// verifyChain verifies certs[0] and returns the time at which its chain expires. If roots is nil,
// the system's roots are used. Every member is both a client and a server, so its certificate must
// be valid for server authentication. Callers with a certificate that is valid only for clients are
// therefore rejected.
func verifyChain(certs []*x509.Certificate, roots *x509.CertPool) (until time.Time, err error) {
	between := x509.NewCertPool()
	for _, c := range certs[1:] {
		between.AddCert(c)
	}
	chains, err := certs[0].Verify(x509.VerifyOptions{
		Roots:         roots,
		Intermediates: between,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return until, err
	}
	until = certs[0].NotAfter
	for _, c := range chains[0] {
		if c.NotAfter.Before(until) {
			until = c.NotAfter
		}
	}
	return until, nil
}

// clientTLS returns a copy of Config.TLS for a connection to a peer. The server must present a
// certificate for that member. If only the address is known, any member's certificate is accepted
// for now, and the name is checked when the peer responds. The connection records when its
// certificates expire.
func (t *Transport) clientTLS(p *peer, c *conn) *tls.Config {
	cfg := t.cfg.TLS.Clone()
	cfg.ClientSessionCache = nil // a resumed session would keep its old certificate
	if own := cfg.GetClientCertificate; own != nil {
		cfg.GetClientCertificate = func(r *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert, err := own(r)
			if leaf := Leaf(cert); err == nil && leaf != nil {
				p.expires(c, leaf.NotAfter, false)
			}
			return cert, err
		}
	}
	verify := cfg.VerifyConnection
	named := t.cfg.PeerID == nil && !p.unnamed
	if named {
		cfg.ServerName = p.id
	}
	// crypto/tls can verify the chain only if the name and the CAs are known in advance. If they are
	// not, or if the application has turned the verification off, verifyServer verifies it.
	cfg.InsecureSkipVerify = cfg.InsecureSkipVerify || !named || t.cfg.CAs != nil
	cfg.VerifyConnection = func(cs tls.ConnectionState) error {
		if len(cs.PeerCertificates) == 0 {
			return errors.New("the server presented no certificate")
		}
		if cfg.InsecureSkipVerify {
			if err := t.verifyServer(p, cs.PeerCertificates); err != nil {
				return err
			}
		}
		p.expires(c, cs.PeerCertificates[0].NotAfter, true) // in a handshake, the server's certificate comes first
		if verify != nil {
			return verify(cs)
		}
		return nil
	}
	return cfg
}

func (t *Transport) verifyServer(p *peer, certs []*x509.Certificate) error {
	roots := t.cfg.TLS.RootCAs
	if t.cfg.CAs != nil {
		if roots = t.cfg.CAs(); roots == nil {
			return errNoAuthorities
		}
	}
	if _, err := verifyChain(certs, roots); err != nil || p.unnamed {
		return err
	}
	return t.certificateIsFor(certs[0], p.id)
}

// expires records when one of c's certificates expires. first is true for the first certificate of
// a handshake.
func (p *peer) expires(c *conn, at time.Time, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if first || at.Before(c.expires) {
		c.expires = at
	}
	c.renewAt = time.Now().Add(min(max(time.Until(c.expires)/2, minRenewal), maxRenewal))
}

// Leaf returns the leaf certificate in parsed form, or nil if it is missing or invalid.
func Leaf(c *tls.Certificate) *x509.Certificate {
	if c == nil || len(c.Certificate) == 0 {
		return nil
	}
	if c.Leaf != nil {
		return c.Leaf
	}
	leaf, err := x509.ParseCertificate(c.Certificate[0])
	if err != nil {
		return nil
	}
	return leaf
}
