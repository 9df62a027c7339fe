package sim

import (
	"cmp"
	"time"
)

// maxLag is how long a follower may stay isolated, in seconds.
const maxLag = 20

// lag isolates a follower until the entries that it needs are gone from the leader's log. The
// leader must then send a snapshot, which replaces the follower's state. The follower remains
// isolated even when other network faults end.
func (n *nemesis) lag() string {
	i, ok := n.victim()
	if !ok || n.lags >= 0 || n.r.plan.snapshot > 16<<10 || n.c.DB(i).Status().Role == "leader" {
		return ""
	}
	n.lags = i
	n.cutLagging()
	n.lagging(i, maxLag)
	return n.name(i)
}

// lagging checks every second whether the follower has fallen far enough behind. It gives up after
// the given number of tries.
func (n *nemesis) lagging(i, tries int) {
	// enough is more than the number of entries that a leader keeps after a snapshot, including those
	// that fit into TrailingLogBytes.
	enough := cmp.Or(n.r.plan.entries, 128) + 22 + uint64(n.r.plan.trailing)/100
	n.pending = append(n.pending, undo{time.Now().Add(time.Second), "", func() {
		newest, has := uint64(0), uint64(0)
		for _, j := range n.c.Up() {
			newest = max(newest, n.c.DB(j).Status().LastLogIndex)
		}
		if db := n.c.DB(i); db != nil {
			has = db.Status().LastLogIndex
		}
		if has > 0 && newest < has+enough && tries > 0 {
			n.lagging(i, tries-1)
			return
		}
		n.note("%s is no longer isolated: it has %d of %d entries", n.c.Members[i].ID, has, newest)
		n.lags = -1
		n.c.Net.Heal()
	}})
}

// healNetwork removes all cuts, except those of the lagging follower.
func (n *nemesis) healNetwork() {
	n.c.Net.Heal()
	n.cutLagging()
}

func (n *nemesis) cutLagging() {
	if n.lags < 0 {
		return
	}
	for _, j := range n.others(n.lags) {
		n.c.Cut(n.lags, j)
		n.c.Cut(j, n.lags)
	}
}
