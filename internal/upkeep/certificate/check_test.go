package certificate

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/testcert"
)

// TestExpiry checks that expiry returns the authority's expiration time if it is earlier than the
// certificate's, even if that time has already passed.
func TestExpiry(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	for _, left := range []time.Duration{time.Hour, -time.Minute} {
		authority := testcert.Issue(t, nil, x509.Certificate{NotBefore: now.Add(-2 * time.Hour), NotAfter: now.Add(left)})
		leaf := testcert.Issue(t, authority, x509.Certificate{NotAfter: now.Add(9 * time.Hour)}).Leaf
		trusting := Settings{CAs: func() *x509.CertPool { return testcert.Pool(authority) }}
		if at := trusting.expiry(leaf); !at.Equal(now.Add(left)) {
			t.Errorf("it expires in %v, want %v", at.Sub(now), left)
		}
		if at := (Settings{TLS: &tls.Config{}}).expiry(leaf); !at.Equal(leaf.NotAfter) {
			t.Errorf("a certificate of an unknown authority expires at %v", at)
		}
	}
}
