package certificate

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/transport"
)

// check makes the checks that a peer with the same configuration makes.
func (c Settings) check(id string, own *tls.Certificate) error {
	leaf := transport.Leaf(own)
	if leaf == nil || c.Insecure {
		return nil
	}
	if ids := c.IDs(leaf); !slices.Contains(ids, id) {
		if c.ID != nil {
			return fmt.Errorf("PeerID returns %q for the certificate, but the member's ID is %q", ids, id)
		}
		return fmt.Errorf("the certificate's DNS names are %q, but must contain the member's ID, %q", ids, id)
	}
	opts := x509.VerifyOptions{Roots: cmp.Or(c.TLS.ClientCAs, c.TLS.RootCAs), Intermediates: Intermediates(own)}
	if c.CAs != nil {
		opts.Roots = c.CAs()
	}
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	if c.TLS.ClientAuth >= tls.VerifyClientCertIfGiven {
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

// Intermediates returns the certificates that follow the leaf.
func Intermediates(cert *tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, der := range cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			pool.AddCert(c)
		}
	}
	return pool
}

// expiry returns the time from which the other members refuse a certificate because it or its
// authority has expired.
func (c Settings) expiry(cert *x509.Certificate) time.Time {
	opts := x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if c.CAs != nil {
		opts.Roots = c.CAs()
	} else if c.TLS != nil {
		opts.Roots = c.TLS.RootCAs
	}
	var last time.Time
	for _, opts.CurrentTime = range []time.Time{cert.NotBefore, time.Now()} { // once the authority has expired, verification succeeds only for the first of these times
		chains, _ := cert.Verify(opts)
		for _, chain := range chains {
			first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
			if first.After(last) {
				last = first
			}
		}
	}
	if last.IsZero() { // unknown authority, or an intermediate certificate is missing
		return cert.NotAfter
	}
	return last
}

// warnBefore returns how long before a certificate's expiry the warnings begin. Tools that renew
// certificates usually do so when a third of the lifetime is left.
func warnBefore(c *x509.Certificate) time.Duration {
	return min(c.NotAfter.Sub(c.NotBefore)/4, 30*24*time.Hour)
}
