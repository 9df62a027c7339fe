package replkv

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// refuseRemoved returns an error if the caller presents the certificate of a removed member. A
// certificate that is also valid for a current member is accepted.
func (db *DB) refuseRemoved(ctx context.Context, a Access) error {
	ids := db.cfg.memberIDs(callerCertificate(ctx))
	if len(ids) == 0 {
		return nil
	}
	if a.Op != "Status" { // Status must answer quickly without a leader
		// The removal may not have been applied here yet. Without a leader, the local state has to do,
		// because operators need a backup most of all then.
		wait, cancel := context.WithTimeout(ctx, db.cfg.ElectionTimeout)
		_ = db.node.Barrier(wait, db.ctx)
		cancel()
	}
	var refusal error
	for _, id := range ids {
		if m, ok := db.state.Member(id); ok && m.Added > 0 {
			return nil
		}
		removed, err := db.state.Removed(id)
		if err != nil && (a.Op != "Status" || !errors.Is(err, ErrCorrupt)) { // Status must tell of the damage
			return err
		}
		if removed {
			refusal = fmt.Errorf("the certificate belongs to member %q, which was removed; another operator can add that member again", id)
		}
	}
	return refusal
}

// callerCertificate returns the certificate of a remote caller, or nil.
func callerCertificate(ctx context.Context) *x509.Certificate {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
			return info.State.PeerCertificates[0]
		}
	}
	return nil
}

// memberIDs returns the member IDs that a certificate, which may be nil, is valid for.
func (c *Config) memberIDs(cert *x509.Certificate) []string {
	switch {
	case cert == nil:
		return nil
	case c.PeerID == nil:
		return cert.DNSNames
	}
	if id, err := c.PeerID(cert); err == nil {
		return []string{id}
	}
	return nil
}
