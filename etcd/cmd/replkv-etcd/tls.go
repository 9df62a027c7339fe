package main

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/url"

	"github.com/replkv/replkv/tlsfiles"
)

// tlsFlags contains the flags for either the client port or the peer port.
type tlsFlags struct {
	prefix        string // of the flags' names
	cert, key, ca string
	auth          bool
}

// scheme returns the scheme of a URL in lower case, or "" if the URL is invalid.
func scheme(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return ""
	}
	return u.Scheme
}

// config returns the TLS configuration for the server at the URL in the flag listenFlag, or nil for
// plain text. As in etcd, the scheme decides. Unlike etcd, config returns an error if the flags ask
// for client certificates that the server would not check.
func (f *tlsFlags) config(log *slog.Logger, listenFlag, listenURL string) (*tls.Config, error) {
	if _, err := listenAddr(listenURL); err != nil {
		return nil, fmt.Errorf("%s: %w", listenFlag, err)
	}
	switch secure := scheme(listenURL) == "https"; {
	case (f.cert == "") != (f.key == ""):
		return nil, fmt.Errorf("set %scert-file and %[1]skey-file together", f.prefix)
	case secure && f.cert == "":
		return nil, fmt.Errorf("%s is %s, but there is no certificate: set %scert-file and %[3]skey-file", listenFlag, listenURL, f.prefix)
	case !secure && (f.auth || f.ca != ""):
		return nil, fmt.Errorf("%sclient-cert-auth and %[1]strusted-ca-file need TLS, but %s is %s: use https://", f.prefix, listenFlag, listenURL)
	case f.auth && f.ca == "":
		return nil, fmt.Errorf("%sclient-cert-auth has no authority to check certificates against: set %[1]strusted-ca-file", f.prefix)
	case secure:
		cfg, err := f.load(log)
		if err != nil {
			return nil, fmt.Errorf("cannot load the TLS files for %s: %w", listenFlag, err)
		}
		return cfg, nil
	case f.cert != "":
		log.Warn("serving plain text and ignoring the certificate, because the URL begins with http://", "flag", listenFlag, "url", listenURL)
	}
	return nil, nil
}

func (f *tlsFlags) load(log *slog.Logger) (*tls.Config, error) {
	var authorities []string
	if f.ca != "" {
		authorities = append(authorities, f.ca)
	}
	files, err := tlsfiles.Load(log, f.cert, f.key, authorities...)
	if err != nil {
		return nil, err
	}
	cfg := files.TLS()
	if f.ca == "" {
		cfg.RootCAs = nil // use the system's CAs
	}
	forClient := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := forClient(hello)
		if err != nil {
			return nil, err
		}
		// gRPC clients offer only h2. All other clients must use HTTP/1.1; see split.
		c.NextProtos = []string{"http/1.1", "h2"}
		if f.ca == "" { // like etcd, require client certificates if there is a CA
			c.ClientAuth = tls.NoClientCert
		}
		return c, nil
	}
	return cfg, nil
}

// peerTLS returns the TLS configuration for connections from and to other members, or nil for plain
// text.
func (o *options) peerTLS(log *slog.Logger, members []member) (*tls.Config, error) {
	cfg, err := o.peer.config(log, "--listen-peer-urls", o.listenPeer)
	if err != nil {
		return nil, err
	}
	for _, m := range members {
		if err := o.checkPeerScheme(m.url); err != nil {
			return nil, err
		}
	}
	if cfg != nil && o.peer.ca == "" {
		log.Warn("anyone who can reach the peer port can act as a member; set --peer-trusted-ca-file", "url", o.listenPeer)
	}
	return cfg, nil
}

// checkPeerScheme returns an error if a member's URL asks for TLS, but this member would connect to it
// in plain text. The reverse is allowed: a member's ID depends on its URL, so a cluster that turns on
// TLS keeps its http:// URLs.
func (o *options) checkPeerScheme(peer string) error {
	if scheme(peer) == "https" && scheme(o.listenPeer) != "https" {
		return fmt.Errorf("the peer URL %s needs TLS, but --listen-peer-urls is %s: use https:// there, with --peer-cert-file and --peer-key-file", peer, o.listenPeer)
	}
	return nil
}
