package main

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/member/sizing"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/internal/serve/web"
)

// webAddr is the value of --http.
type webAddr struct {
	addr  string // "" if disabled
	https bool   // whether its scheme asks for TLS
}

// bindWeb opens the port of --http. It returns nil if there is none.
func (m *member) bindWeb(at webAddr, cfg *replkv.Config) (net.Listener, error) {
	switch {
	case at.addr == "":
		return nil, nil
	case cfg.Secret != "" || m.clientCA != "":
	case m.peerTLS != nil:
		return nil, badUsage("with certificates, --http needs --client-ca, the authority of its callers")
	case at.https:
		return nil, badUsage("the scheme of --http asks for TLS: give %s", giveSecret)
	case !loopback(at.addr):
		return nil, badUsage("--http can be reached from other hosts: give %s, or use an address such as 127.0.0.1:8080", giveSecret)
	}
	l, err := m.listenOn(at.addr, cfg, true)
	if err != nil {
		return nil, fmt.Errorf("--http: %w", err)
	}
	return l, nil
}

// webServer returns the URL of the keys, and the function that serves l until the store has
// stopped. Without a secret, it shares limits with the member's other port.
func (m *member) webServer(db *replkv.DB, l net.Listener, limits *netlimit.Listener, opts []replkv.ServiceOption) (url string, serve func() error) {
	url = "://" + l.Addr().String() + "/v1/keys"
	if limits == nil {
		return "https" + url, func() error { return db.ServeHTTPS(l) }
	}
	port := web.Port{Limits: limits, Log: m.log}
	scheme := "http"
	if m.clientTLS != nil {
		scheme = "https"
		port.TLS = m.clientTLS.TLS()
		opts = append(opts, replkv.Authorize(m.refuseRevoked))
	}
	port.Handler = db.ClientHandler(opts...).(*web.Handler)
	return scheme + url, func() error { return port.Serve(l, sizing.Here().Sizes(0).Budget, db.Done()) }
}

// refuseRevoked covers the connections that are older than the revocation of their certificate.
func (m *member) refuseRevoked(ctx context.Context, _ replkv.Access) error {
	caller, _ := peer.FromContext(ctx)
	return m.clientTLS.CheckRevoked(caller.AuthInfo.(credentials.TLSInfo).State.PeerCertificates)
}
