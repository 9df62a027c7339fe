package certificate

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/rpc/renewal"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
)

// Settings are the fields PeerTLS, PeerCAs, PeerID and InsecurePeers of replkv.Config.
type Settings struct {
	TLS      *tls.Config
	CAs      func() *x509.CertPool
	ID       func(*x509.Certificate) (string, error)
	Insecure bool
}

// Listener returns the TLS configuration for the DB's own listener, based on PeerTLS.
func (c Settings) Listener() *tls.Config {
	cfg := c.TLS.Clone()
	if cfg.ClientAuth == tls.NoClientCert {
		cfg.ClientAuth = tls.RequestClientCert // the handlers verify the certificate
	}
	if c.CAs != nil && cfg.GetConfigForClient == nil {
		static := cfg.Clone()
		cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
			now := static.Clone()
			now.ClientCAs = c.CAs()
			return now, nil
		}
	}
	return cfg
}

// Current returns the certificate that this member currently presents to its peers, or nil if
// it has none.
func (c Settings) Current() *tls.Certificate {
	cert, _ := c.load(renewal.NewRequest()) // Watch reports the error
	return cert
}

// load returns a certificate together with an error only if that is a *renewal.Error.
func (c Settings) load(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	switch t := c.TLS; {
	case t == nil:
	case t.GetClientCertificate != nil:
		cert, err := t.GetClientCertificate(request)
		if err != nil && !errors.As(err, new(*renewal.Error)) {
			return nil, err
		}
		return cert, err
	case len(t.Certificates) > 0:
		return &t.Certificates[0], nil
	}
	return nil, nil
}

// IDs returns the member IDs that a certificate, which may be nil, is valid for.
func (c Settings) IDs(cert *x509.Certificate) []string {
	switch {
	case cert == nil:
		return nil
	case c.ID == nil:
		return cert.DNSNames
	}
	if id, err := c.ID(cert); err == nil {
		return []string{id}
	}
	return nil
}

// Validate returns an error if the settings ask for a protection that the member would not have.
func (c Settings) Validate(addr string) error {
	switch t := c.TLS; {
	case t == nil && !c.Insecure:
		return fmt.Errorf("%w: the member has an address, but Secret is empty and there is no PeerTLS: set one of them, or set InsecurePeers to let anyone who can reach %s act as a member",
			kv.ErrInvalidConfig, addr)
	case c.Insecure && ((t != nil && t.ClientCAs != nil) || c.CAs != nil || c.ID != nil): // PeerTLS alone only encrypts
		return fmt.Errorf("%w: InsecurePeers accepts any caller as a member, so it cannot be combined with PeerCAs, PeerID, or ClientCAs in PeerTLS", kv.ErrInvalidConfig)
	case t == nil:
		return nil
	case len(t.Certificates) == 0 && (t.GetCertificate == nil || t.GetClientCertificate == nil):
		return fmt.Errorf("%w: PeerTLS has no certificate: members need one both as servers and as clients", kv.ErrInvalidConfig)
	case t.RootCAs == nil && t.ClientCAs == nil && c.CAs == nil && unknownToSystem(c.Current()):
		return fmt.Errorf("%w: PeerTLS has no authorities, and the system does not know the issuer of its certificate: set PeerCAs, or RootCAs in PeerTLS", kv.ErrInvalidConfig)
	}
	return nil
}

// unknownToSystem reports whether there is a certificate that none of the system's authorities has
// issued.
func unknownToSystem(cert *tls.Certificate) bool {
	leaf := transport.Leaf(cert)
	if leaf == nil {
		return false
	}
	_, err := leaf.Verify(x509.VerifyOptions{Intermediates: Intermediates(cert), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.SystemRootsError))
}
