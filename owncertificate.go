package replkv

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/replkv/replkv/transport"
)

// judgeCertificate warns if the other members will refuse this member's certificate, and remembers the
// reason for the errors about a missing leader. It is not an error, because the files may be corrected
// while the member runs, and the others may trust more authorities.
func (db *DB) judgeCertificate(own *tls.Certificate) {
	why, err := "", db.cfg.checkOwnCertificate(own)
	if err != nil {
		why = err.Error()
	}
	invalid, _ := errors.AsType[x509.CertificateInvalidError](err)
	old := db.certificateFault.Swap(&why)
	if err != nil && (old == nil || *old == "" || *old != why && invalid.Reason != x509.Expired) { // that text contains the time
		db.log.Warn("the other members will refuse this member's certificate", "error", err)
	}
}

// checkOwnCertificate makes the checks that a peer with the same configuration makes.
func (c *Config) checkOwnCertificate(own *tls.Certificate) error {
	leaf := transport.Leaf(own)
	if leaf == nil || c.InsecurePeers {
		return nil
	}
	if ids := c.memberIDs(leaf); !slices.Contains(ids, c.ID) {
		if c.PeerID != nil {
			return fmt.Errorf("PeerID returns %q for the certificate, but the member's ID is %q", ids, c.ID)
		}
		return fmt.Errorf("the certificate's DNS names are %q, but must contain the member's ID, %q", ids, c.ID)
	}
	opts := x509.VerifyOptions{Roots: cmp.Or(c.PeerTLS.ClientCAs, c.PeerTLS.RootCAs), Intermediates: intermediates(own)}
	if c.PeerCAs != nil {
		opts.Roots = c.PeerCAs()
	}
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	if c.PeerTLS.ClientAuth >= tls.VerifyClientCertIfGiven {
		usages = append(usages, x509.ExtKeyUsageClientAuth)
	}
	for _, usage := range usages { // Verify is content with any one of several usages
		opts.KeyUsages = []x509.ExtKeyUsage{usage}
		_, err := leaf.Verify(opts)
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.IncompatibleUsage {
			return errors.New("the certificate's extended key usage must allow both serverAuth and clientAuth")
		}
		if err != nil {
			return fmt.Errorf("the certificate from %q fails the check against the members' authorities: %w", leaf.Issuer, err)
		}
	}
	return nil
}

// intermediates returns the certificates that follow the leaf.
func intermediates(cert *tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, der := range cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			pool.AddCert(c)
		}
	}
	return pool
}
