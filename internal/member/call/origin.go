package call

import (
	"context"
	"crypto/x509"
	"fmt"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// Origin describes where a request comes from: the application itself, or a remote client,
// identified by its certificate and address.
func Origin(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return "application"
	}
	name := p.Addr.String()
	if cert := Certificate(ctx); cert != nil {
		name = fmt.Sprintf("%s (%s)", name, cert.Subject)
	}
	return name
}

// Certificate returns the certificate of a remote caller, or nil.
func Certificate(ctx context.Context) *x509.Certificate {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
			return info.State.PeerCertificates[0]
		}
	}
	return nil
}
