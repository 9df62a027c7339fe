package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/testcert"
)

// TestProtectionOrNoStart checks that Open refuses settings that promise more than the member would
// check.
func TestProtectionOrNoStart(t *testing.T) {
	ca := testcert.Issue(t, nil, x509.Certificate{})
	own := []tls.Certificate{*testcert.Issue(t, ca, x509.Certificate{DNSNames: []string{"a"}})}
	for name, change := range map[string]func(*replkv.Config){
		"InsecurePeers with ClientCAs": func(c *replkv.Config) { c.PeerTLS = &tls.Config{Certificates: own, ClientCAs: testcert.Pool(ca)} },
		"InsecurePeers with PeerCAs":   func(c *replkv.Config) { c.PeerCAs = func() *x509.CertPool { return testcert.Pool(ca) } },
		"InsecurePeers with PeerID":    func(c *replkv.Config) { c.PeerID = func(*x509.Certificate) (string, error) { return "a", nil } },
		"no authorities":               func(c *replkv.Config) { c.InsecurePeers, c.PeerTLS = false, &tls.Config{Certificates: own} },
	} {
		cfg := listeningInitialMember(t)
		change(&cfg)
		db, err := replkv.Open(cfg)
		if err == nil {
			db.Close()
		}
		if !errors.Is(err, replkv.ErrInvalidConfig) {
			t.Errorf("%s: Open returned %v, want ErrInvalidConfig", name, err)
		}
	}
}

// TestEncryptedInsecurePeers checks that an application that authenticates the members itself can
// still have their traffic encrypted.
func TestEncryptedInsecurePeers(t *testing.T) {
	ca := testcert.Issue(t, nil, x509.Certificate{})
	cfg := listeningInitialMember(t)
	cfg.PeerTLS = &tls.Config{Certificates: []tls.Certificate{*testcert.Issue(t, ca, x509.Certificate{DNSNames: []string{"a"}})}, RootCAs: testcert.Pool(ca)}
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	db.Close()
}
