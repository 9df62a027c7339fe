package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/tlsfiles"
)

// tlsFlags contains the flags for either the client ports or the peer ports.
type tlsFlags struct {
	prefix, side       string // the flags begin with one of these: "--" and "--client-", or "--peer-"
	cert, key, ca, crl string
	dialCert, dialKey  string // only for peers
	auth, auto         bool
	commonNames        string // separated only by commas, because names may contain spaces
	hosts              listFlag
	loaded             map[string]*tlsfiles.Files // by the name of the certificate's file
}

func (t *tlsFlags) define(f *flag.FlagSet, prefix, callers string) {
	side := cmp.Or(prefix, "client-")
	t.prefix, t.side = "--"+prefix, "--"+side
	f.StringVar(&t.cert, prefix+"cert-file", "", "certificate for "+callers)
	f.StringVar(&t.key, prefix+"key-file", "", "key of "+t.prefix+"cert-file")
	f.StringVar(&t.ca, prefix+"trusted-ca-file", "", "CA certificates for verifying "+callers)
	f.BoolVar(&t.auth, prefix+"client-cert-auth", false, "require certificates from "+callers)
	f.BoolVar(&t.auto, prefix+"auto-tls", false, "without "+t.prefix+"cert-file, generate a self-signed certificate")
	f.StringVar(&t.crl, side+"crl-file", "", "revoked certificates of "+callers)
	f.StringVar(&t.commonNames, side+"cert-allowed-cn", "", "the certificates of "+callers+" must have one of these common `names`")
	f.Var(&t.hosts, side+"cert-allowed-hostname", "the certificates of "+callers+" must be valid for one of these `hosts`")
	if prefix != "" {
		f.StringVar(&t.dialCert, prefix+"client-cert-file", "", "certificate for connecting to "+callers+" (default "+t.prefix+"cert-file)")
		f.StringVar(&t.dialKey, prefix+"client-key-file", "", "key of "+t.prefix+"client-cert-file")
	}
}

// restriction returns a flag that is set and that refuses some of the authority's certificates, or
// "".
func (t *tlsFlags) restriction() string {
	switch {
	case t.crl != "":
		return t.side + "crl-file"
	case t.commonNames != "":
		return t.side + "cert-allowed-cn"
	case len(t.hosts) > 0:
		return t.side + "cert-allowed-hostname"
	}
	return ""
}

// check returns an error if the flags ask for a protection that the URLs in listenFlag would not
// have. etcd starts in some of these cases.
func (t *tlsFlags) check(listenFlag string, urls endpoint.List) error {
	switch secure := urls.AnySecure(); {
	case (t.cert == "") != (t.key == ""):
		return fmt.Errorf("set %scert-file and %[1]skey-file together", t.prefix)
	case (t.dialCert == "") != (t.dialKey == ""):
		return fmt.Errorf("set %sclient-cert-file and %[1]sclient-key-file together", t.prefix)
	case secure && t.cert == "" && !t.auto:
		return fmt.Errorf("%s is %s, but there is no certificate: set %scert-file and %[3]skey-file", listenFlag, urls, t.prefix)
	case !secure && (t.auth || t.ca != ""):
		return fmt.Errorf("%sclient-cert-auth and %[1]strusted-ca-file need TLS, but %s is %s: use https://", t.prefix, listenFlag, urls)
	case t.auth && t.ca == "":
		return fmt.Errorf("%sclient-cert-auth has no authority to check certificates against: set %[1]strusted-ca-file", t.prefix)
	case t.restriction() != "" && t.ca == "":
		return fmt.Errorf("%s has no effect unless callers need a certificate: use https:// and set %strusted-ca-file", t.restriction(), t.prefix)
	case t.ca != "" && t.cert == "":
		return fmt.Errorf("%sauto-tls does not check certificates, but %[1]strusted-ca-file is set: set %[1]scert-file and %[1]skey-file", t.prefix)
	}
	return nil
}

// server returns the TLS configuration for the URLs in listenFlag, or nil if they all use plain
// text. As in etcd, the scheme decides.
func (t *tlsFlags) server(log *slog.Logger, policy *tlsPolicy, listenFlag string, urls endpoint.List) (*tls.Config, error) {
	base, err := policy.config()
	if err = cmp.Or(err, t.check(listenFlag, urls)); err != nil {
		return nil, err
	}
	for _, u := range urls {
		if !u.Secure && t.cert != "" {
			log.Warn("serving plain text and ignoring the certificate, because the URL does not ask for TLS", "flag", listenFlag, "url", u.Text)
		}
	}
	// gRPC clients offer only h2. All other clients must use HTTP/1.1; see split.
	base.NextProtos = []string{"http/1.1", "h2"}
	switch {
	case !urls.AnySecure():
		return nil, nil
	case t.cert == "":
		cert, err := selfSigned(urls, policy.years)
		base.Certificates = []tls.Certificate{cert}
		return base, err
	}
	files, err := t.load(log, t.cert, t.key)
	if err != nil {
		return nil, fmt.Errorf("cannot load the TLS files for %s: %w", listenFlag, err)
	}
	base.GetCertificate = files.TLS().GetCertificate
	if t.ca == "" {
		return base, nil
	}
	// Like etcd, require client certificates if there is a CA.
	base.ClientAuth, base.VerifyConnection = tls.RequireAndVerifyClientCert, t.verifier(files)
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		now := base.Clone()
		now.ClientCAs = files.CAs()
		return now, nil
	}}, nil
}

func (t *tlsFlags) load(log *slog.Logger, cert, key string) (files *tlsfiles.Files, err error) {
	if t.ca == "" {
		files, err = tlsfiles.Load(log, cert, key)
	} else {
		files, err = tlsfiles.LoadWithRevocations(log, t.crl, cert, key, t.ca)
	}
	if t.loaded == nil {
		t.loaded = map[string]*tlsfiles.Files{}
	}
	t.loaded[cert] = files
	return files, err
}

// verifier returns the checks of a certificate that follow those of its chain.
func (t *tlsFlags) verifier(files *tlsfiles.Files) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return errors.New("there is no certificate")
		}
		return cmp.Or(files.CheckRevoked(s.PeerCertificates), t.checkNames(s.PeerCertificates[0]))
	}
}

func (t *tlsFlags) checkNames(cert *x509.Certificate) error {
	name := cert.Subject.CommonName
	if t.commonNames != "" && !slices.ContainsFunc(strings.Split(t.commonNames, ","), func(allowed string) bool { return name != "" && input.Bare(allowed) == name }) {
		return fmt.Errorf("the common name %q is not in %scert-allowed-cn", name, t.side)
	}
	if len(t.hosts) > 0 && !slices.ContainsFunc(t.hosts, func(host string) bool { return cert.VerifyHostname(host) == nil }) {
		return fmt.Errorf("the certificate of %q is not valid for a host in %scert-allowed-hostname", name, t.side)
	}
	return nil
}

// clientConfig returns the TLS configuration for the ports of clients and of metrics, or nil.
func (o *options) clientConfig(log *slog.Logger) (*tls.Config, error) {
	flags, urls := "--listen-client-urls", o.listenClient.List
	if len(o.listenHTTP.List) > 0 {
		flags, urls = flags+" with --listen-client-http-urls", slices.Concat(urls, o.listenHTTP.List)
	}
	if err := o.client.check(flags, urls); err != nil { // TLS for metrics alone does not protect the data
		return nil, err
	}
	if o.listenMetrics.AnySecure() && !urls.AnySecure() {
		flags, urls = "--listen-metrics-urls", o.listenMetrics.List
	}
	return o.client.server(log, &o.tls, flags, urls)
}

// peerConfigs returns the TLS configurations for connections from and to other members, or nil for
// plain text.
func (o *options) peerConfigs(log *slog.Logger) (server, client *tls.Config, err error) {
	t := &o.peer
	if server, err = t.server(log, &o.tls, "--listen-peer-urls", o.listenPeer.List); server == nil || err != nil {
		return nil, nil, err
	}
	if t.ca == "" {
		log.Warn("anyone who can reach the peer port can act as a member; set --peer-trusted-ca-file", "url", o.listenPeer.List.String())
	}
	if t.commonNames == "" && len(t.hosts) == 0 && sameFile(t.ca, o.client.ca) {
		log.Warn("each client's certificate can also act as a member; use a separate authority for peers, or set --peer-cert-allowed-cn", "file", t.ca)
	}
	if client, err = o.tls.config(); err != nil {
		return nil, nil, err
	}
	client.NextProtos = []string{"h2"}
	if t.cert == "" { // --peer-auto-tls only encrypts, as in etcd
		client.InsecureSkipVerify = true
		return server, client, nil
	}
	files, err := t.load(log, cmp.Or(t.dialCert, t.cert), cmp.Or(t.dialKey, t.key))
	if err != nil {
		return nil, nil, fmt.Errorf("cannot load --peer-client-cert-file: %w", err)
	}
	client.GetClientCertificate, client.VerifyConnection = files.TLS().GetClientCertificate, t.verifier(files)
	if t.ca != "" { // otherwise, use the system's CAs
		client.RootCAs = files.CAs()
	}
	return server, client, nil
}

// sameFile reports whether two files can be read, and have the same content.
func sameFile(a, b string) bool {
	first, err := os.ReadFile(a)
	second, err2 := os.ReadFile(b)
	return err == nil && err2 == nil && bytes.Equal(first, second)
}

// dialer returns the function that connects to other members. A member that listens only with TLS
// also connects only with TLS, so that a cluster can turn it on and keep its http:// URLs.
func (o *options) dialer(life context.Context, cfg *tls.Config) func(context.Context, endpoint.URL) (net.Conn, error) {
	tcp := dial.New(life)
	return func(ctx context.Context, u endpoint.URL) (conn net.Conn, err error) {
		if err := o.checkPeerSchemes(u); err != nil {
			return nil, err
		}
		if u.Unix {
			conn, err = new(net.Dialer).DialContext(ctx, "unix", u.Target)
		} else {
			conn, err = tcp.Dial(ctx, u.Addr())
		}
		if err != nil || (!u.Secure && !o.listenPeer.AllSecure()) {
			return conn, err
		}
		named := cfg.Clone()
		if named.ServerName, _, err = net.SplitHostPort(u.Target); err != nil || named.ServerName == "" {
			named.ServerName = "localhost"
		}
		secure := tls.Client(conn, named)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, err
		}
		return secure, nil
	}
}

// checkPeerSchemes returns an error if a member's URL asks for TLS, but this member has none.
func (o *options) checkPeerSchemes(urls ...endpoint.URL) error {
	for _, u := range urls {
		if u.Secure && !o.listenPeer.AnySecure() {
			return fmt.Errorf("the peer URL %s needs TLS, but --listen-peer-urls is %s: use https:// there, with --peer-cert-file and --peer-key-file", u.Text, o.listenPeer.List)
		}
	}
	return nil
}
