package replkv

import (
	"fmt"

	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/membership"
	"github.com/replkv/replkv/internal/upkeep/certificate"
	"github.com/replkv/replkv/transport"
)

// leaders implements call.Member.
type leaders struct {
	*consensus.Node
	group       *membership.Group
	trans       *transport.Transport
	certificate *certificate.Watch
	alone       bool
}

// Leader returns none while this member leads too few voters, so that calls say why they have waited.
func (l leaders) Leader() (id, addr string, self bool) {
	if l.group.CheckMajority() != nil {
		return "", "", false
	}
	return l.Node.Leader()
}

func (l leaders) NoLeader() error {
	if !l.alone && !l.trans.Registered() {
		return fmt.Errorf("%w: the other members cannot reach this one: set Config.Listen, or call RegisterPeer", ErrNoLeader)
	}
	if err := l.group.Report().Unlocated; err != nil {
		return fmt.Errorf("%w: this member does not know its own address: %v", ErrNoLeader, err)
	}
	if why := l.certificate.Fault(); why != "" {
		return fmt.Errorf("%w; the other members refuse this one: %s", l.group.NoLeader(), why)
	}
	return l.group.NoLeader()
}
