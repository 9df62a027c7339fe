package consensus

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/transport"
)

// linkMemory is how long a measured speed is used.
const linkMemory = 30 * time.Second

// ownLink knows how fast a follower could send data to the other followers. Only distrust.run uses
// it.
type ownLink struct {
	speed    int64 // bytes per second; 0 if no other follower answers
	measured time.Time
}

// asSlow reports whether the leader's delay comes from large messages that this member would not
// send much faster. An election would then only make their transfer start over.
func (l *ownLink) asSlow(n *Node, leader string, c transport.ProbeReply) bool {
	if c.Sending == 0 {
		return false
	}
	if time.Since(l.measured) > linkMemory {
		l.speed, l.measured = fastestLink(n, leader), time.Now()
	}
	return l.speed > 0 && c.Delay.Seconds() < slowerBy*float64(c.Sending)/float64(l.speed)
}

// fastestLink returns the speed to the first other follower that takes a sample, or 0.
func fastestLink(n *Node, leader string) int64 {
	measure := func(v raft.Server) int64 {
		speed, _ := n.cfg.Peers.LinkSpeed(n.cfg.Ctx, string(v.ID), string(v.Address))
		return speed
	}
	for _, speed := range wait.Each(n.otherFollowers(n.Voters(), leader), measure) {
		if speed > 0 {
			return speed
		}
	}
	return 0
}
