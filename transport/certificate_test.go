package transport

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/replkv/replkv/transport/memnet"
)

// TestOwnVerification checks that a member relies neither on what the application's server has
// verified, nor on crypto/tls if its verification is turned off.
func TestOwnVerification(t *testing.T) {
	ours, clients := newAuthority(t), newAuthority(t)
	for name, c := range map[string]struct {
		change func(a, b *setup, served *tls.Config)
		ok     bool
	}{
		"right": {func(a, b *setup, _ *tls.Config) {}, true},
		"no authorities, and the caller is a client": {func(a, b *setup, _ *tls.Config) {
			a.TLS.Certificates = clients.member(t, "a").Certificates
			b.TLS.RootCAs, b.TLS.ClientCAs = nil, nil
		}, false},
		"CAs returns nil, and the caller is a client": {func(a, b *setup, _ *tls.Config) {
			a.TLS.Certificates = clients.member(t, "a").Certificates
			b.CAs = func() *x509.CertPool { return nil }
		}, false},
		"InsecureSkipVerify": {func(a, b *setup, _ *tls.Config) { a.TLS.InsecureSkipVerify = true }, true},
		"InsecureSkipVerify, and the server is a client": {func(a, b *setup, served *tls.Config) {
			a.TLS.InsecureSkipVerify = true
			served.Certificates = clients.member(t, "b").Certificates
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := memnet.New()
			config := func(id string) setup {
				cfg := testConfig(id, id+":1")
				cfg.Insecure = false
				cfg.TLS = ours.member(t, id)
				cfg.Dial = n.Dialer(id)
				withHandler(&cfg)
				return cfg
			}
			acfg := config("a")
			bcfg := config("b")
			served := ours.member(t, "b")
			c.change(&acfg, &bcfg, served)
			startTLS(t, n, bcfg, served, clients)
			a, err := attached(acfg)
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			if err := calls(a)["Confirm"].call(); (err == nil) != c.ok {
				t.Errorf("Confirm: %v", err)
			}
		})
	}
}
