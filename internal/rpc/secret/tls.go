package secret

import (
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"sync"
)

// The errors of a handshake with a server whose certificate is not from these authorities.
var (
	ErrOtherSecret = errors.New("the server uses a different secret")
	ErrNoSecret    = errors.New("the server uses certificates instead of a secret")
)

// Member returns the configuration of a member, both as a server and as a client. As a server, it
// completes a handshake only with holders of a secret.
func (a *Authorities) Member(id string) *tls.Config {
	own := &issued{by: a.derived[0].members, newKey: newEd25519Key, template: x509.Certificate{Subject: pkix.Name{CommonName: id}, DNSNames: []string{id},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}}
	cfg := client(a.pool, own.forServer)
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own.get() }
	cfg.ClientAuth = tls.RequireAndVerifyClientCert
	cfg.ClientCAs = a.pool
	cfg.SessionTicketsDisabled = true
	return cfg
}

// Server is like Member as a server, but also accepts the credentials that admit returns no error
// for. So it must check each call: see RightsOf.
func (a *Authorities) Server(id string, admit func(*Rights) error) *tls.Config {
	cfg := a.Member(id)
	cfg.ClientCAs = a.callers
	if id != ServerName { // other members ask for the ID, and must get the member's own certificate
		cfg.GetCertificate = a.withServerName(cfg.GetCertificate)
	}
	cfg.VerifyPeerCertificate = func(_ [][]byte, verified [][]*x509.Certificate) error {
		if rights := RightsOf(verified[0][0]); rights != nil {
			return admit(rights)
		}
		return nil
	}
	return cfg
}

// Operator returns the configuration of a client that is not a member. It accepts any member as its
// server.
func (a *Authorities) Operator() *tls.Config {
	own := &issued{by: a.derived[0].members, newKey: newEd25519Key, template: x509.Certificate{Subject: pkix.Name{CommonName: "operator"},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}}
	return client(a.pool, own.forServer)
}

func client(members *x509.CertPool, own func(*tls.CertificateRequestInfo) (*tls.Certificate, error)) *tls.Config {
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: own,
		// crypto/tls would look for the host's name in the certificate, which has only the member's
		// ID.
		InsecureSkipVerify:    true,
		VerifyPeerCertificate: func(raw [][]byte, verified [][]*x509.Certificate) error { return verifyServer(members, raw, verified) },
	}
}

// verifyServer checks that a member has issued the server's certificate.
func verifyServer(members *x509.CertPool, raw [][]byte, verified [][]*x509.Certificate) error {
	if len(verified) > 0 { // this side is the server, and crypto/tls has verified the client
		return nil
	}
	if len(raw) == 0 {
		return ErrNoSecret
	}
	cert, err := x509.ParseCertificate(raw[0])
	if err != nil {
		return err
	}
	_, err = cert.Verify(x509.VerifyOptions{Roots: members, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	switch {
	case !errors.As(err, new(x509.UnknownAuthorityError)):
		return err
	case cert.Issuer.CommonName == membersAuthority:
		return ErrOtherSecret
	}
	return ErrNoSecret
}

// issued is a certificate that is made when it is first needed. It never expires: its owner could
// issue another at any time, so an end would protect nothing, and would make members depend on each
// other's clocks.
type issued struct {
	by       authority
	newKey   func() (crypto.Signer, error)
	template x509.Certificate

	mu   sync.Mutex // protects cert
	cert *tls.Certificate
}

func newEd25519Key() (crypto.Signer, error) {
	_, key, err := ed25519.GenerateKey(nil)
	return key, err
}

func (r *issued) forServer(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return r.get() }

func (r *issued) get() (*tls.Certificate, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cert != nil {
		return r.cert, nil
	}
	key, err := r.newKey()
	if err != nil {
		return nil, err
	}
	template := r.template
	template.NotBefore = always
	template.NotAfter = forever
	template.KeyUsage = x509.KeyUsageDigitalSignature
	leaf, err := sign(&template, r.by.cert, key, r.by.key)
	if err != nil {
		return nil, err
	}
	r.cert = &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
	return r.cert, nil
}
