package membership

import (
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
)

// This file keeps a copy of a running member's directory from taking its place. Such a copy looks like the member after
// a crash. Only the fact that the member still answers tells them apart.

// checkTwin refuses a new start of a member at another address while the start that the cluster knows still answers.
func (g *Group) checkTwin(id transport.Identity) error {
	if len(id.Starts) == 0 {
		return nil
	}
	start := command.Start(id.Starts[len(id.Starts)-1])
	row, _ := g.cfg.Dir.State.Member(id.From)
	var led time.Time
	if start != row.Start && row.Incarnation == id.Incarnation {
		if leader, _, _ := g.cfg.Node.Leader(); leader == id.From {
			led = g.cfg.Node.Raft().LastContact()
		}
	}
	return g.peers.arrives(id, start, row.Start, led, g.patience())
}

// arrives records a start of a member, unless it is refused. known is the start in the state, and led is when this member
// last heard from that member as its leader.
func (n *peerTable) arrives(id transport.Identity, start, known command.Start, led time.Time, timeout time.Duration) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id.From)
	if x.contact.After(led) {
		led = x.contact
	}
	if start == known || x.start != known || x.addr == "" || id.Addr == x.addr || time.Since(led) > timeout {
		if x.start != start && x.start != (command.Start{}) {
			x.stopping = false
		}
		x.start = start
		return nil
	}
	if x.twin != start {
		x.twin, x.twinSince = start, time.Now()
	}
	if led.Sub(x.twinSince) > timeouts.TwinProof.Of(timeout) {
		return fmt.Errorf("%w: %s still runs at %s, so this directory is a copy", kv.ErrStaleIdentity, id.From, x.addr)
	}
	return fmt.Errorf("%s has just answered at %s", id.From, x.addr)
}
