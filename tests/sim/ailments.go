package sim

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/replkv/replkv/store/disk/faultfs"
)

// An ailment is a fault that leaves a member running. begin makes member i sick until cure is
// called.
type ailment struct {
	name  string
	begin func(n *nemesis, i int) (what string, cure func())
}

var (
	oneWayLoss   = ailment{"packets lost one way", func(n *nemesis, i int) (string, func()) { return n.lose(i, nothing) }}
	largeLoss    = ailment{"large packets lost", func(n *nemesis, i int) (string, func()) { return n.lose(i, mtu) }}
	crawlingDisk = ailment{"crawling disk", (*nemesis).crawl}
	slowProcess  = ailment{"slow process", (*nemesis).stutter}
	staleName    = ailment{"stale name", (*nemesis).misname}

	ailments = []ailment{oneWayLoss, largeLoss, crawlingDisk, slowProcess, staleName}
)

// briefly returns the ailment as one fault among others. It may last long enough for a leader to be
// replaced.
func (a ailment) briefly(weight int) harm {
	return harm{a.name, weight, func(n *nemesis) string {
		i, ok := n.victim()
		if !ok || n.members[i].failing != nil || n.members[i].slow > 0 {
			return ""
		}
		what, cure := a.begin(n, i)
		n.later(2*maxCut, "cures "+n.c.Members[i].ID+": "+a.name, cure)
		return n.name(i) + ", " + what
	}}
}

// These limit the size of the packets that arrive.
const (
	mtu     = 1400
	nothing = 1
)

// limiter returns a function that limits the size of the packets between member i's host and the
// others' hosts. The members may have moved by the time it is called.
func (n *nemesis) limiter(i int, in, out bool) func(bytes int) {
	host := n.c.Members[i].Host()
	var others []string
	for _, j := range n.others(i) {
		others = append(others, n.c.Members[j].Host())
	}
	return func(bytes int) {
		for _, other := range others {
			if in {
				n.c.Net.MTU(other, host, bytes)
			}
			if out {
				n.c.Net.MTU(host, other, bytes)
			}
		}
	}
}

// lose loses the packets above a size that a member either sends or receives.
func (n *nemesis) lose(i, bytes int) (string, func()) {
	out := n.rng.IntN(2) == 0
	limit := n.limiter(i, !out, out)
	limit(bytes)
	return fmt.Sprintf("outwards %v", out), func() { limit(0) }
}

// holdSyncs delays each sync of member i's log by the result of delay, until cure is called or the
// member crashes.
func (n *nemesis) holdSyncs(i int, delay func() time.Duration) (cure func()) {
	ctx, end := context.WithCancel(context.Background())
	n.members[i].stalls = append(n.members[i].stalls, end)
	well := n.slowed(i, func(o faultfs.Op) error {
		if slowable(o) {
			pause(ctx, delay())
		}
		return nil
	})
	return func() {
		well()
		end()
	}
}

// crawl makes a member's syncs take longer than a normal write may.
func (n *nemesis) crawl(i int) (string, func()) {
	d := min(time.Duration(3+n.rng.IntN(4))*n.r.plan.election, n.r.plan.slowestSync())
	return fmt.Sprintf("%v for a sync", d), n.holdSyncs(i, func() time.Duration { return d })
}

// mayCrawl reports whether a disk can crawl in this run.
func (r *run) mayCrawl() bool {
	lasting, _ := r.cfg.lastingAilment()
	return lasting.name == crawlingDisk.name || r.plan.profile.has(crawlingDisk.name)
}

// stutter freezes a member's connections and its log for nine tenths of the time. To the others,
// that looks like a process that hardly runs.
func (n *nemesis) stutter(i int) (string, func()) {
	period := pick(n.rng, n.r.plan.election/5, 2*n.r.plan.election)
	frozen := period * 9 / 10
	began := time.Now()
	limit := n.limiter(i, true, true)
	ctx, end := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			limit(nothing)
			pause(ctx, frozen)
			limit(0)
			pause(ctx, period-frozen)
		}
	})
	well := n.holdSyncs(i, func() time.Duration { return max(frozen-time.Since(began)%period, n.r.plan.sync) })
	return fmt.Sprintf("frozen for %v of each %v", frozen, period), func() {
		well()
		end()
		wg.Wait()
	}
}

// misname lets a member's name lead to another member, and breaks its connections. Those that reach
// the wrong member stay open after the cure.
func (n *nemesis) misname(i int) (string, func()) {
	m, others := n.c.Members[i], n.others(i)
	name, wrong := m.Addr, n.c.Members[pick(n.rng, others...)].Addr
	n.names.Store(name, wrong)
	for _, j := range others {
		n.c.Net.Drop(m.Host(), n.c.Members[j].Host())
	}
	return name + " leads to " + wrong, func() { n.names.Delete(name) }
}

// staleNames maps addresses to the wrong ones that they lead to.
type staleNames struct{ sync.Map }

type dialFunc = func(ctx context.Context, addr string) (net.Conn, error)

func (s *staleNames) dialer(dial dialFunc) dialFunc {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if wrong, ok := s.Load(addr); ok {
			addr = wrong.(string)
		}
		return dial(ctx, addr)
	}
}
