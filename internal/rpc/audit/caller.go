package audit

import (
	"context"
	"crypto/x509"
	"fmt"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// RelayHeader has the address of the caller for whom a gateway in this process makes a call.
const RelayHeader = "replkv-relayed-for"

type userKey struct{}

// WithUser adds the attribute "user" to the lines of ctx, unless name returns "".
func WithUser(ctx context.Context, name func() string) context.Context {
	return context.WithValue(ctx, userKey{}, name)
}

// By describes where a request comes from: the application itself, or a remote client,
// identified by its address and certificate.
func By(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return "application"
	}
	name := p.Addr.String()
	if p.Addr.Network() == "bufconn" { // only the process itself can use a connection in memory
		if relayed := metadata.ValueFromIncomingContext(ctx, RelayHeader); len(relayed) > 0 {
			name = relayed[len(relayed)-1] // the caller can add earlier ones
		}
	}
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

// verifiedName returns the subject of the caller's certificate, or "" unless the server has
// verified it.
func verifiedName(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
			return info.State.PeerCertificates[0].Subject.String()
		}
	}
	return ""
}

const exportHeader = "replkv-export"

// AsExport makes the server log the Scans of ctx, however few keys they return.
func AsExport(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, exportHeader, "1")
}

// IsExport reports whether the caller has used AsExport.
func IsExport(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, exportHeader)) > 0
}
