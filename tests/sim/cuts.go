package sim

import (
	"fmt"
	"time"
)

const maxCut = 6 * time.Second

func (n *nemesis) healLater() { n.later(maxCut, "heals the network", n.healNetwork) }

// partition splits the cluster into two parts.
func (n *nemesis) partition() string {
	all := n.others(-1)
	n.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	k := 1 + n.rng.IntN(len(all)-1)
	n.c.Partition(all[:k], all[k:])
	n.healLater()
	return fmt.Sprintf("%v from %v", all[:k], all[k:])
}

// cutOff isolates one member.
func (n *nemesis) cutOff() string {
	i, ok := n.victim()
	if !ok {
		return ""
	}
	n.c.Partition([]int{i}, n.others(i))
	n.healLater()
	return n.name(i)
}

// ring lets each member reach only its neighbors. Each member may then see a majority, but no two
// of them see the same one.
func (n *nemesis) ring() string {
	all := n.others(-1)
	if len(all) < 4 { // a bridge: two of the three members can only reach the third
		n.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	for x, i := range all {
		for y, j := range all {
			if d := (x - y + len(all)) % len(all); d > 1 && d < len(all)-1 || len(all) < 4 && x*y == 0 && x+y == 1 {
				n.c.Cut(i, j)
			}
		}
	}
	n.healLater()
	return fmt.Sprint(all)
}

// cutOneWay blocks what one member sends to some others, or what it receives from them.
func (n *nemesis) cutOneWay() string {
	i, ok := n.victim()
	if !ok {
		return ""
	}
	out := n.rng.IntN(2) == 0
	var cut []int
	for _, j := range n.others(i) {
		if n.rng.IntN(2) == 0 {
			continue
		}
		cut = append(cut, j)
		if out {
			n.c.Cut(i, j)
		} else {
			n.c.Cut(j, i)
		}
	}
	n.healLater()
	return fmt.Sprintf("%s, outwards %v, others %v", n.name(i), out, cut)
}

// reset breaks a member's connections.
func (n *nemesis) reset() string {
	i, ok := n.victim()
	if !ok {
		return ""
	}
	for _, j := range n.others(i) {
		n.c.Net.Drop(n.c.Members[i].Host(), n.c.Members[j].Host())
	}
	return n.name(i)
}

// delay delays one member's traffic in both directions, by varying amounts.
func (n *nemesis) delay() string {
	i, ok := n.victim()
	if !ok {
		return ""
	}
	most := n.r.plan.election
	for _, j := range n.others(i) {
		n.path(i, j, time.Duration(n.rng.Int64N(int64(most/2))), time.Duration(1+n.rng.Int64N(int64(most))))
		n.path(j, i, time.Duration(n.rng.Int64N(int64(most/2))), time.Duration(1+n.rng.Int64N(int64(most))))
	}
	n.later(maxCut, "the network is fast again", n.network)
	return n.name(i)
}

// narrow limits a member's bandwidth.
func (n *nemesis) narrow() string {
	i, ok := n.victim()
	if !ok {
		return ""
	}
	rate := 2000 + n.rng.IntN(50_000)
	host := n.c.Members[i].Host() // another member may be there when the fault ends
	set := func(rate int) {
		for _, other := range n.c.Members {
			if other.Host() != host {
				n.c.Net.Rate(host, other.Host(), rate)
				n.c.Net.Rate(other.Host(), host, rate)
			}
		}
	}
	set(rate)
	n.later(maxCut, "the bandwidth of "+n.c.Members[i].ID+" is no longer limited", func() { set(0) })
	return fmt.Sprintf("%s, %d bytes/s", n.name(i), rate)
}
