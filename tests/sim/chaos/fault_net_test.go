//go:build linux

package chaos

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
)

// filter is a set of nftables rules in a member's network namespace. Each filter has its own table,
// so that several can be active independently.
type filter struct {
	n       *node
	table   string
	in, out string // rules for incoming and outgoing packets; NET.i stands for member i's address
}

var tables atomic.Int64

func newFilter(n *node, in, out string) fault {
	return &filter{n: n, table: fmt.Sprintf("chaos%d", tables.Add(1)), in: in, out: out}
}

func (f *filter) begin() error {
	rules := strings.NewReplacer("NAME", f.table, "IN", f.in, "OUT", f.out).Replace(`table inet NAME {
		chain in { type filter hook input priority 0; IN; }
		chain out { type filter hook output priority 0; OUT; }
	}`)
	_, err := f.n.insideFed(strings.ReplaceAll(rules, "NET", f.n.l.subnet), "nft", "-f", "-")
	return err
}

func (f *filter) end() error {
	_, err := f.n.inside("nft", "add table inet "+f.table+"; delete table inet "+f.table)
	return err
}

func canFilter(n *node) error {
	return cmp.Or(missing("nft"), try(reset(n, rand.New(rand.NewPCG(0, 0)))), try(loss(n, rand.New(rand.NewPCG(0, 0)))))
}

// accept is a rule that has no effect.
const accept = "meta l4proto tcp accept"

// peers returns the addresses of the other members as an nftables set.
func (n *node) peers() string {
	var out []string
	for _, p := range n.l.nodes {
		if p != n {
			out = append(out, fmt.Sprintf("NET.%d", p.id))
		}
	}
	return "{ " + strings.Join(out, ", ") + " }"
}

// oneWay blocks the packets between a member and all others in one direction.
func oneWay(n *node, rng *rand.Rand) fault {
	if rng.IntN(2) == 0 {
		return newFilter(n, "ip saddr "+n.peers()+" drop", accept)
	}
	return newFilter(n, accept, "ip daddr "+n.peers()+" drop")
}

// bothWays cuts a member off from all other members, but not from the clients.
func bothWays(n *node, _ *rand.Rand) fault {
	return newFilter(n, "ip saddr "+n.peers()+" drop", "ip daddr "+n.peers()+" drop")
}

// pair cuts a member off from one other member. The third member can still reach both.
func pair(n *node, rng *rand.Rand) fault {
	other := n.l.nodes[rng.IntN(len(n.l.nodes))]
	for other == n {
		other = n.l.nodes[rng.IntN(len(n.l.nodes))]
	}
	in, out := fmt.Sprintf("ip saddr NET.%d drop", other.id), fmt.Sprintf("ip daddr NET.%d drop", other.id)
	switch rng.IntN(3) {
	case 0:
		return newFilter(n, in, accept)
	case 1:
		return newFilter(n, accept, out)
	}
	return newFilter(n, in, out)
}

// world cuts a member off from all other members and from all clients.
func world(n *node, _ *rand.Rand) fault {
	return newFilter(n, "ip saddr NET.0/24 drop", "ip daddr NET.0/24 drop")
}

// loss drops some of the packets.
func loss(n *node, rng *rand.Rand) fault {
	rule := fmt.Sprintf("numgen random mod 100 < %d drop", 10+rng.IntN(21))
	return newFilter(n, rule, rule)
}

// mtu is the size of the largest packet that largeLoss lets through.
const mtu = 1400

// largeLoss drops the large packets between a member and all others in one direction.
func largeLoss(n *node, rng *rand.Rand) fault {
	rule := fmt.Sprintf("%s meta length > %d drop", n.peers(), mtu)
	if rng.IntN(2) == 0 {
		return newFilter(n, "ip saddr "+rule, accept)
	}
	return newFilter(n, accept, "ip daddr "+rule)
}

// reset responds to TCP segments with an RST, so that connections break at both ends.
func reset(n *node, rng *rand.Rand) fault {
	who := ""
	if rng.IntN(2) == 0 {
		who = "ip saddr " + n.peers() + " "
	}
	return newFilter(n, who+"meta l4proto tcp reject with tcp reset", accept)
}

// shaped limits the bandwidth in both directions.
type shaped struct {
	n    *node
	kbit int
}

func bandwidth(n *node, rng *rand.Rand) fault { return shaped{n, 200 + rng.IntN(2000)} }

func (f shaped) begin() error {
	// Like the queue in a router, this one holds up to 400 ms of packets and drops the rest.
	args := func(dev string) []string {
		return strings.Fields(fmt.Sprintf("qdisc replace dev %s root tbf rate %dkbit burst 16kb latency 400ms", dev, f.kbit))
	}
	if _, err := f.n.inside(append([]string{"tc"}, args("eth0")...)...); err != nil {
		return err
	}
	_, err := run("tc", args(f.n.veth())...)
	return err
}

func (f shaped) end() error {
	f.n.inside("tc", "qdisc", "del", "dev", "eth0", "root") // fails if there is no qdisc
	run("tc", "qdisc", "del", "dev", f.n.veth(), "root")
	return nil
}

func canShape(n *node) error { return cmp.Or(missing("tc"), try(shaped{n, 1000})) }

// veth returns the name of the interface that connects the member to the bridge.
func (n *node) veth() string { return fmt.Sprintf("%sv%d", n.l.name, n.id) }

func canDelay(n *node) error { return try(&delayed{n: n, base: ms, jitter: ms}) }
