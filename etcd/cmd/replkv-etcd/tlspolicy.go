package main

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"flag"
	"fmt"
	"net"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"

	"github.com/replkv/replkv/etcd/internal/endpoint"
)

// tlsPolicy contains the flags that apply to all ports.
type tlsPolicy struct {
	min, max string
	ciphers  listFlag
	years    uint
}

func (p *tlsPolicy) define(f *flag.FlagSet) {
	f.StringVar(&p.min, "tls-min-version", "TLS1.2", "TLS1.2 or TLS1.3")
	f.StringVar(&p.max, "tls-max-version", "", "TLS1.2 or TLS1.3 (default the newest)")
	f.Var(&p.ciphers, "cipher-suites", "`names` of the allowed cipher suites of TLS 1.2 (default Go's)")
	numberVar(f, &p.years, "self-signed-cert-validity", 1, "`years` for which the certificates of --auto-tls and --peer-auto-tls are valid")
}

// config returns a configuration with the versions and ciphers.
func (p *tlsPolicy) config() (cfg *tls.Config, err error) {
	cfg = &tls.Config{SessionTicketsDisabled: true} // a resumed session would not be checked against new authorities
	if cfg.MinVersion, err = tlsutil.GetTLSVersion(strings.ToUpper(cmp.Or(p.min, "TLS1.2"))); err != nil {
		return nil, fmt.Errorf("--tls-min-version: %w", err)
	}
	if cfg.MaxVersion, err = tlsutil.GetTLSVersion(strings.ToUpper(p.max)); err != nil {
		return nil, fmt.Errorf("--tls-max-version: %w", err)
	}
	if cfg.MaxVersion != 0 && cfg.MaxVersion < cfg.MinVersion {
		return nil, fmt.Errorf("--tls-max-version %s is below --tls-min-version %s", p.max, p.min)
	}
	if len(p.ciphers) == 0 {
		return cfg, nil
	}
	if cfg.MinVersion == tls.VersionTLS13 {
		return nil, fmt.Errorf("--cipher-suites cannot restrict TLS 1.3, but --tls-min-version is %s", p.min)
	}
	if cfg.CipherSuites, err = tlsutil.GetCipherSuites(p.ciphers); err != nil {
		return nil, fmt.Errorf("--cipher-suites: %w", err)
	}
	return cfg, nil
}

// selfSigned generates a certificate for the hosts of the URLs.
func selfSigned(urls endpoint.List, years uint) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{Subject: pkix.Name{Organization: []string{"replkv-etcd"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(int(min(max(years, 1), 1000)), 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, u := range urls {
		host, _, _ := net.SplitHostPort(u.Addr())
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if !u.Unix {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}
