package replkv

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/membership"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/serve/gate"
)

// This file works out who a member is, and where it listens, from the settings that are the same on
// all machines.

// usePeers fills in the fields that follow from Peers. The list becomes InitialCluster, so the rest
// of the store treats both settings alike.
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
		err = errors.Join(err, peerlist.CheckID(m.ID))
	}
	if err != nil {
		return fmt.Errorf("%w: Peers: %w", ErrInvalidConfig, err)
	}
	self, err := peerlist.Self(list, c.ID, c.Addr)
	if id := datadir.OwnerID(c.edges().FS, c.Dir); errors.Is(err, peerlist.ErrNone) && id != "" { // the address may come late
		self, err = peerlist.Self(list, id, "")
	}
	if errors.Is(err, peerlist.ErrWhich) {
		err = fmt.Errorf("%w; set ID", err)
	}
	if err != nil {
		return fmt.Errorf("%w: Peers: %w", ErrInvalidConfig, err)
	}
	listens := c.Addr == "" // otherwise the application may mount the peer service
	c.ID = self.ID
	c.Addr = self.Addr
	c.InitialCluster = list
	if listens {
		c.listenByDefault()
	}
	return nil
}

// useVoters fills in the fields that follow from Voters.
func (c *Config) useVoters() (err error) {
	bad := func(text string, args ...any) error {
		return fmt.Errorf("%w: "+text, append([]any{ErrInvalidConfig}, args...)...)
	}
	switch {
	case c.Voters == 0:
		return nil
	case c.Voters < 0 || c.Voters > membership.MaxMembers:
		return bad("Voters %d is not between 0 and %d", c.Voters, membership.MaxMembers)
	case c.Secret == "" && !c.InsecurePeers && c.PeerTLS == nil:
		return bad("Voters needs Secret. %s", emptySecret)
	case c.Secret == "" && !c.InsecurePeers:
		return bad("Voters needs Secret or InsecurePeers: with certificates, only an operator may add members")
	case c.Addr == "" && len(c.Join) == 0:
		return bad("Voters needs Peers, or a name in Join that resolves to all replicas")
	case c.Addr == "" && c.Dial != nil && c.edges().Names == nil:
		return bad("with Dial, the store looks up no names, so Voters needs an Addr")
	}
	if err := c.takeOwnersID(); err != nil {
		return err
	}
	if c.ID == "" {
		if c.ID, err = peerlist.HostID(); err != nil {
			return bad("%w; set ID", err)
		}
	}
	if c.Addr != "" {
		return nil
	}
	for _, addr := range c.Join {
		if err := peerlist.CheckAddr(addr); err != nil {
			return fmt.Errorf("field Join: %w", err)
		}
	}
	listen := c.Listen
	if c.Listener != nil {
		listen = c.Listener.Addr().String()
	}
	if c.Addr, err = peerlist.ReplicaAddr(c.Join, listen); err != nil {
		return bad("%w; set Addr or Listen", err)
	}
	c.listenByDefault()
	return nil
}

// waits reports whether an empty directory must hear from other members before it belongs to a
// cluster.
func (c *Config) waits() bool { return len(c.InitialCluster) > 1 && !c.bootstrapRules().Majority }

// staysAlone reports whether this member must not add a second one, because its settings would
// start an empty cluster if it lost its directory. That is not so with neither a list nor Join,
// because Open then refuses an empty directory.
func (c *Config) staysAlone() bool {
	return len(c.InitialCluster) == 1 && !c.bootstrapRules().SoleMemberMayGrow
}

const emptySecret = `Secret is empty: generate one with "replkv secret", and give it to every member. If the program reads it from a variable such as REPLKV_SECRET, export that`

// portAdvice is for settings that give a store only part of what a port needs.
func (c *Config) portAdvice() string {
	return datadir.PortAdvice(cmp.Or(c.ID, datadir.OwnerID(c.edges().FS, c.Dir), localID), c.Addr)
}

// useSecret fills in the fields that follow from Secret.
func (c *Config) useSecret() error {
	switch {
	case c.Secret == "" && c.RefusedCredentials != "":
		return fmt.Errorf("%w: RefusedCredentials is set, but there are no credentials without Secret", ErrInvalidConfig)
	case c.Secret == "":
		return nil
	case c.Addr == "":
		return fmt.Errorf("%w: Secret is set, but Peers and Addr are empty, so the store would not use the network; %s", ErrInvalidConfig, c.portAdvice())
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

// gate returns the guard of the member's port, or nil if it has no secret.
func (c *Config) gate() (*gate.Gate, error) {
	if c.Secret == "" {
		return nil, nil
	}
	authorities, err := secret.Parse(c.Secret)
	if err != nil {
		return nil, err
	}
	g, err := gate.New(authorities, c.ID, c.RefusedCredentials, c.Logger)
	if err != nil {
		return nil, fmt.Errorf("%w: RefusedCredentials: %w", ErrInvalidConfig, err)
	}
	return g, nil
}

func (c *Config) listenByDefault() {
	if c.Listen == "" && c.Listener == nil {
		c.Listen = peerlist.ListenAddr(c.Addr, c.InsecurePeers)
	}
}

// takeOwnersID fills an empty ID with that of the member that Dir belongs to, if any.
func (c *Config) takeOwnersID() error {
	if c.ID != "" {
		return nil
	}
	owner, err := datadir.ReadOwner(c.edges().FS, c.Dir)
	c.ID = owner.ID
	return passingError(err)
}

// passingError returns err if it is an I/O error that Open might not get again. The other errors are
// left to Open, because Validate does not need a usable directory.
func passingError(err error) error {
	errno, fromDisk := errors.AsType[syscall.Errno](err)
	if !fromDisk || errno == syscall.ENOTDIR || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
