package sim

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/tests/sim/kube"
)

// pod is a pod on its own node. The pods of a StatefulSet that have the same ordinal share a
// member, and so its disk.
type pod struct {
	number   int // of the member
	member   *cluster.Member
	revision int
	addr     string    // "" until the pod has one
	due      time.Time // when it gets its address, or its container starts
	started  bool      // a container has run
	deleted  time.Time // zero unless it is terminating
	restarts int
	crashes  int // how many more containers will crash

	container *container // nil while none runs

	died, nodeDeleted time.Time // of its node
	lastSeen          kube.Pod  // before its node died
}

func (p *pod) dead() bool        { return !p.died.IsZero() }
func (p *pod) terminating() bool { return !p.deleted.IsZero() }

func (p *pod) view() kube.Pod {
	v := kube.Pod{Number: p.number, Revision: p.revision, Pending: !p.started, Terminating: p.terminating()}
	if p.container != nil {
		v.Ready, v.ReadyFor = p.container.readiness()
	} else if p.dead() && time.Since(p.died) < kube.NodeGrace {
		v.Ready, v.ReadyFor = p.lastSeen.Ready, p.lastSeen.ReadyFor+time.Since(p.died)
	}
	return v
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

func (o *orchestrator) holder(addr string) *pod {
	if i := slices.IndexFunc(o.pods, func(p *pod) bool { return p.addr == addr }); i >= 0 {
		return o.pods[i]
	}
	return nil
}

func (o *orchestrator) create(want kube.Pod) {
	if !o.set.Stateful {
		want.Number = o.c.Len()
	}
	for o.c.Len() <= want.Number {
		o.c.Add()
		o.zones = append(o.zones, o.chooseZone())
	}
	p := &pod{number: want.Number, member: o.c.At(want.Number), revision: want.Revision, due: time.Now().Add(o.within(o.startsIn))}
	if p.revision == o.broken {
		p.crashes = 1 << 30
	}
	p.member.Out = false
	o.pods = append(o.pods, p)
	o.note("creates %s with revision %d", p.member.ID, p.revision)
}

// chooseZone picks any zone, because the manifests only prefer an even spread.
func (o *orchestrator) chooseZone() string {
	if !o.zoned {
		return ""
	}
	return pick(o.rng, "a", "b", "c")
}

// assignAddress may give a pod the address of one that is gone.
func (o *orchestrator) assignAddress(p *pod) {
	addr := fmt.Sprintf("ip%d:1", len(o.addrs))
	if len(o.addrs) > 0 && o.rng.IntN(3) == 0 {
		if old := pick(o.rng, o.addrs...); o.holder(old) == nil {
			addr = old
		}
	}
	if !slices.Contains(o.addrs, addr) {
		o.addrs = append(o.addrs, addr)
	}
	p.addr, p.member.Addr = addr, addr
	for _, other := range o.addrs {
		if other == addr {
			continue
		}
		a, b := hostOf(addr), hostOf(other)
		o.c.Net.Delay(a, b, o.within(o.r.plan.delay))
		o.c.Net.Delay(b, a, o.within(o.r.plan.delay))
		if q := o.holder(other); q != nil && q.dead() {
			o.c.Net.Partition([]string{a}, []string{b})
		} else if q != nil {
			o.c.Net.Partition([]string{a, b})
		}
	}
}

// tend does what is due for a pod: the work of its kubelet, or of the controllers that notice a
// dead node.
func (o *orchestrator) tend(p *pod) {
	now, c := time.Now(), p.container
	switch {
	case p.dead() && now.After(p.nodeDeleted):
		o.remove(p)
	case p.dead():
		if now.Sub(p.died) > kube.NodeGrace+o.set.Toleration {
			o.delete(p) // it stays terminating, because no kubelet confirms its end
		}
	case p.terminating():
		if c == nil || o.onSignal == exits || c.hasExited() || now.Sub(p.deleted) > o.set.Grace {
			o.remove(p)
		}
	case c != nil && c.db.Err() != nil:
		if err := c.db.Err(); !strings.Contains(err.Error(), "never had data") {
			o.r.fail("%s has stopped: %v", p.member.ID, err)
		}
		o.crash(p)
	case c != nil:
		if p.crashes > 0 && now.After(c.crashes) {
			p.crashes--
			o.crash(p)
		}
	case now.Before(p.due):
	case p.addr == "":
		o.assignAddress(p)
		p.due = now.Add(o.within(o.startsIn))
	case p.revision == o.broken && (o.set.Stateful || p.revision == 0):
		// Its image cannot be pulled. Only a Deployment's later rollouts get an image that crashes,
		// because only minReadySeconds keeps a pod that was ready for a moment from replacing the
		// next one.
	default:
		o.start(p)
	}
}

func (o *orchestrator) crash(p *pod) {
	o.note("the container of %s crashes", p.member.ID)
	o.kill(p)
	p.due = time.Now().Add(kube.Backoff(p.restarts))
	p.restarts++
}

// delete begins the termination of a pod.
func (o *orchestrator) delete(p *pod) {
	if p.terminating() {
		return
	}
	o.note("deletes %s", p.member.ID)
	if p.deleted = time.Now(); p.container != nil && o.onSignal == shutsDown {
		o.shutDown(p)
	}
}

// remove ends the termination of a pod, and frees its address.
func (o *orchestrator) remove(p *pod) {
	o.note("%s is gone", p.member.ID)
	o.kill(p)
	p.member.Out, o.lastRemoval = true, time.Now()
	o.pods = slices.DeleteFunc(o.pods, func(q *pod) bool { return q == p })
}

// killNode cuts the power of a pod's node, so that no connection is reset. The node is deleted
// after d.
func (o *orchestrator) killNode(p *pod, d time.Duration) {
	o.note("the node of %s dies", p.member.ID)
	p.lastSeen = p.view()
	p.died = time.Now()
	p.nodeDeleted = time.Now().Add(d)
	o.c.Net.Isolate(hostOf(p.addr))
	o.kill(p)
	p.member.Out = true
}

// freeze holds back a pod's traffic for d, as a CPU limit or a garbage collection would.
func (o *orchestrator) freeze(p *pod, d time.Duration) {
	if p.container == nil {
		return
	}
	host, others := hostOf(p.addr), slices.Clone(o.addrs)
	limit := func(bytes int) {
		for _, other := range others {
			o.c.Net.MTU(hostOf(other), host, bytes)
			o.c.Net.MTU(host, hostOf(other), bytes)
		}
	}
	limit(nothing)
	o.jobs.Go(func() {
		pause(context.Background(), d)
		limit(0)
	})
}
