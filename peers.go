package replkv

import (
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/internal/base/secret"
	"github.com/replkv/replkv/internal/member/membership"
)

// usePeers fills in the fields that follow from Peers. The list becomes InitialCluster, but a new
// directory waits for the other members before it founds a cluster (see datadir.Config.Wait).
func (c *Config) usePeers() error {
	if c.Peers == "" {
		return nil
	}
	if len(c.InitialCluster) > 0 || len(c.Join) > 0 {
		return fmt.Errorf("%w: Peers replaces InitialCluster and Join, so leave those empty", ErrInvalidConfig)
	}
	if c.InsecurePeers && c.PeerTLS == nil && input.HasTLSScheme(c.Peers) {
		return fmt.Errorf("%w: an address in Peers asks for TLS, but InsecurePeers is set", ErrInvalidConfig)
	}
	list, err := peerlist.Parse(c.Peers)
	for _, m := range list {
		err = errors.Join(err, membership.CheckID(m.ID))
	}
	if err != nil {
		return fmt.Errorf("%w: Peers: %w", ErrInvalidConfig, err)
	}
	self, err := peerlist.Self(list, c.ID, c.Addr)
	if errors.Is(err, peerlist.ErrWhich) {
		err = fmt.Errorf("%w; set ID", err)
	}
	if err != nil {
		return fmt.Errorf("%w: Peers: %w", ErrInvalidConfig, err)
	}
	listens := c.Addr == "" // otherwise the application may mount the peer service
	c.ID, c.Addr, c.InitialCluster = self.ID, self.Addr, list
	if listens {
		c.listenByDefault()
	}
	return nil
}

// waits reports whether an empty directory must hear from other members before it belongs to a cluster.
func (c *Config) waits() bool { return c.Peers != "" && len(c.InitialCluster) > 1 }

// useSecret fills in the fields that follow from Secret.
func (c *Config) useSecret() error {
	switch {
	case c.Secret == "":
		return nil
	case c.Addr == "":
		return fmt.Errorf("%w: Secret is set, but Peers and Addr are empty, so the store would not use the network", ErrInvalidConfig)
	case c.PeerTLS != nil || c.PeerCAs != nil || c.PeerID != nil || c.InsecurePeers:
		return fmt.Errorf("%w: Secret cannot be combined with PeerTLS, PeerCAs, PeerID or InsecurePeers", ErrInvalidConfig)
	}
	authorities, err := secret.Parse(c.Secret)
	if err != nil {
		return fmt.Errorf("%w: Secret: %w", ErrInvalidConfig, err)
	}
	c.PeerTLS, c.PeerCAs = authorities.Member(c.ID), authorities.Pool
	c.listenByDefault() // the application's server has no certificate from the secret
	return nil
}

func (c *Config) listenByDefault() {
	switch {
	case c.Listen != "" || c.Listener != nil:
	case c.InsecurePeers: // never open more interfaces than the application has named
		c.Listen = c.Addr
	default:
		c.Listen = peerlist.ListenAddr(c.Addr)
	}
}

// serveSecretHolders mounts the data and admin services on the DB's own server, which with a secret
// accepts connections only from its holders.
func (db *DB) serveSecretHolders() error {
	if db.cfg.Secret == "" {
		return nil
	}
	return errors.Join(db.RegisterClient(db.server, LongLeases()), db.RegisterAdmin(db.server))
}
