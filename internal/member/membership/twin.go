package membership

import (
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/transport"
)

// This file keeps a copy of a running member's directory from taking its place. Such a copy looks
// like the member after a crash. Only the fact that the member still answers tells them apart.

// checkTwin refuses a new start of a member at another address while the start that the cluster
// knows still answers.
func (mgr *Manager) checkTwin(id transport.Identity) error {
	if len(id.Starts) == 0 {
		return nil
	}
	start := command.Start(id.Starts[len(id.Starts)-1])
	row, _ := mgr.cfg.Dir.State.Member(id.From)
	var led time.Time
	if start != row.Start && row.Incarnation == id.Incarnation {
		if leader, _, _ := mgr.cfg.Node.Leader(); leader == id.From {
			led = mgr.cfg.Node.Raft().LastContact()
		}
	}
	return mgr.peers.Arrives(id, start, row.Start, led, mgr.timeout())
}
