//go:build linux

package chaos

import (
	"errors"
	"math/rand/v2"
	"time"
)

// fault is a temporary failure of one machine, or of all of them. end is called once, even if begin
// failed, and must restore the machine. After that, the member is running or can be started.
type fault interface {
	begin() error
	end() error
}

// kind is a kind of fault.
type kind struct {
	name string
	// possible tries out the fault. It returns an error if the fault does not work on this machine.
	possible func(n *node) error
	// from and to limit the duration of the fault.
	from, to time.Duration
	// explains lists the reasons that members may give for stopping because of the fault.
	explains []string
	// everybody is true if the fault affects all members at the same time.
	everybody bool
	// sick is the number of members that a lasting fault affects, and 0 for other faults.
	sick int
	make func(n *node, rng *rand.Rand) fault
}

const ms = time.Millisecond

// kinds contains all kinds of faults. Some pauses and cuts are shorter than an election timeout,
// and some are longer, but none lasts as long as writeDeadline.
var kinds = []kind{
	{name: "kill", from: 100 * ms, to: 1500 * ms, make: func(n *node, _ *rand.Rand) fault { return kill{n} }},
	{name: "kill all", from: 50 * ms, to: 500 * ms, everybody: true, make: func(n *node, _ *rand.Rand) fault { return killAllOf(n.l) }},
	{name: "pause, short", from: 50 * ms, to: 400 * ms, make: func(n *node, _ *rand.Rand) fault { return pause{n} }},
	{name: "pause, long", from: 800 * ms, to: 2500 * ms, make: func(n *node, _ *rand.Rand) fault { return pause{n} }},
	{name: "slow process", from: 1000 * ms, to: 3000 * ms, make: stutter},
	{name: "cut, one way", from: 300 * ms, to: 2500 * ms, possible: canFilter, make: oneWay},
	{name: "cut, both ways", from: 300 * ms, to: 2500 * ms, possible: canFilter, make: bothWays},
	{name: "cut, two members", from: 300 * ms, to: 2500 * ms, possible: canFilter, make: pair},
	{name: "cut, all the world", from: 300 * ms, to: 2500 * ms, possible: canFilter, make: world},
	{name: "loss", from: 1000 * ms, to: 3000 * ms, possible: canFilter, make: loss},
	{name: "loss of large packets", from: 1000 * ms, to: 3000 * ms, possible: canFilter, make: largeLoss},
	{name: "stale name", from: 500 * ms, to: 2500 * ms, possible: canFilter, make: staleName},
	{name: "reset", from: 20 * ms, to: 300 * ms, possible: canFilter, make: reset},
	{name: "delay", from: 800 * ms, to: 3000 * ms, possible: canDelay, make: someDelay},
	{name: "bandwidth", from: 1000 * ms, to: 3000 * ms, possible: canShape, make: bandwidth},
	{name: "slow disk", from: 1000 * ms, to: 3000 * ms, possible: canThrottle, make: slowDisk},
	{name: "slow fsync", from: 800 * ms, to: 2500 * ms, possible: canTrace, make: slowSync},
	{name: "failing fsync", from: 800 * ms, to: 2500 * ms, possible: canTrace, explains: []string{endIO}, make: failSync},
	{name: "full disk", from: 1500 * ms, to: 3500 * ms, explains: []string{endFull}, make: func(n *node, _ *rand.Rand) fault { return full{n} }},
	{name: "power", from: 50 * ms, to: 1000 * ms, make: func(n *node, _ *rand.Rand) fault { return power{[]*node{n}} }},
	{name: "power of all", from: 20 * ms, to: 300 * ms, everybody: true, make: func(n *node, _ *rand.Rand) fault { return power{n.l.nodes} }},
}

// several is a group of faults that happen at the same time.
type several []fault

func (s several) begin() error {
	var errs []error
	for _, f := range s {
		errs = append(errs, f.begin())
	}
	return errors.Join(errs...)
}

func (s several) end() error {
	var errs []error
	for _, f := range s {
		errs = append(errs, f.end())
	}
	return errors.Join(errs...)
}

func between(rng *rand.Rand, from, to time.Duration) time.Duration {
	return from + time.Duration(rng.Int64N(int64(to-from)+1))
}

// try begins and ends a fault, to find out whether it works on this machine.
func try(f fault) error { return errors.Join(f.begin(), f.end()) }
