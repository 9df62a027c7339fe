package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
)

// This file has the operator's deeds. One that destroys data waits until the cluster has recovered
// from the last one, as with a disruption budget. Faults that pass may come at any time.

// victim returns a running replica of the present bootstrap.
func (o *operator) victim() (i int, ok bool) {
	up := slices.DeleteFunc(o.c.Up(), o.lineage.isForeign)
	if len(up) == 0 {
		return 0, false
	}
	return pick(o.rng, up...), true
}

// dispensable is like victim, but only if the cluster survives the replica's loss.
func (o *operator) dispensable() (i int, ok bool) {
	if o.unsettled(false) != "" {
		return 0, false
	}
	// A replica with an earlier disk is as good as lost, but its status shows that only after a while.
	o.rolledBack = slices.DeleteFunc(o.rolledBack, func(i int) bool { return o.c.At(i).Out || o.allKnow(i) })
	if len(o.rolledBack) > 0 {
		return 0, false
	}
	return o.victim()
}

// allKnow reports whether all running replicas have heard of the present start of replica i.
func (o *operator) allKnow(i int) bool {
	return !slices.ContainsFunc(o.c.Up(), func(j int) bool { return !hook.Inspect(o.c.DB(j)).Knows(o.c.DB(i)) })
}

func (o *operator) swapDisk(i int, fs *disk.Mem) {
	o.lineage.swapped(i)
	o.c.At(i).FS = fs
}

func (o *operator) longFault() time.Duration { return 2 * o.replaceAfter }

func (o *operator) crash() string {
	i, ok := o.victim()
	if !ok || o.faults > 1 {
		return ""
	}
	o.c.Crash(i)
	o.earlier[i] = disk.CrashHard(o.c.At(i).FS)
	o.fault(o.longFault(), func() { o.start(i) })
	return "crashes " + o.c.At(i).ID
}

func (o *operator) cutOff() string {
	i, ok := o.victim()
	if !ok || o.faults > 0 {
		return ""
	}
	return o.isolate(i)
}

func (o *operator) isolate(i int) string {
	var hosts []string
	for j, m := range o.c.Members {
		if j != i && !m.Out {
			hosts = append(hosts, m.Host())
		}
	}
	o.c.Net.Partition(hosts, []string{o.c.At(i).Host()})
	o.fault(o.longFault(), func() {
		o.note("heals the network")
		o.c.Net.Heal()
	})
	return "cuts off " + o.c.At(i).ID
}

// distort gives each replica stale or partial answers to its look-ups, which change now and then.
func (o *operator) distort() string {
	stale := o.names.Listed()
	salt := o.rng.Uint64()
	period := o.within(4 * o.r.plan.election)
	o.names.Distort(func(asker string, listed []string) []string {
		n := salt + uint64(time.Now().UnixNano()/int64(period))
		for _, c := range asker {
			n = n*31 + uint64(c)
		}
		rng := Config{Seed: n}.random(streamLookUps)
		if rng.IntN(3) == 0 {
			listed = slices.Clone(stale)
		}
		return slices.DeleteFunc(listed, func(string) bool { return rng.IntN(4) == 0 })
	})
	o.later(o.longFault(), func() { o.names.Distort(nil) })
	return "distorts the answers to look-ups"
}

// shutDown stops replicas at the same time, and allows them as long as the command does.
func (o *operator) shutDown(replicas ...int) {
	ctx, cancel := context.WithTimeout(context.Background(), 25*o.r.plan.election)
	defer cancel()
	var wg sync.WaitGroup
	for _, i := range replicas {
		o.note("shuts down %s", o.c.At(i).ID)
		wg.Go(func() { _ = o.c.DB(i).Shutdown(ctx) }) // it may fail during a fault
	}
	wg.Wait()
	for _, i := range replicas {
		o.c.At(i).Down = true
	}
}

func (o *operator) restart() string {
	i, ok := o.victim()
	if !ok || o.faults > 0 {
		return ""
	}
	o.shutDown(i)
	o.earlier[i] = disk.CrashHard(o.c.At(i).FS)
	o.fault(o.replaceAfter, func() { o.start(i) })
	return "will restart " + o.c.At(i).ID
}

// deploy starts a replica with a new name. It may get the address of one that is gone.
func (o *operator) deploy() int {
	i := o.c.Add()
	m := o.c.At(i)
	for _, gone := range o.c.Members {
		if !o.inUse(gone.Addr) && o.rng.IntN(3) == 0 {
			m.Addr = gone.Addr
		}
	}
	o.relist(m.Addr, o.r.plan.election)
	o.start(i)
	return i
}

// destroy deletes a replica that is down. The name may resolve to it a little longer.
func (o *operator) destroy(i int) {
	m := o.c.At(i)
	m.Out = true
	o.relist(m.Addr, 2*o.r.plan.election)
}

func (o *operator) inUse(addr string) bool {
	return slices.ContainsFunc(o.c.Members, func(m *cluster.Member) bool { return !m.Out && m.Addr == addr })
}

// relist brings the name up to date for an address, within d.
func (o *operator) relist(addr string, d time.Duration) {
	o.later(d, func() { o.names.List(addr, o.inUse(addr)) })
}

// scaleUp starts too few replicas for a cluster of their own, which wrong answers to look-ups could
// otherwise cause.
func (o *operator) scaleUp() string {
	if o.unsettled(false) != "" || o.c.In() >= maxReplicas {
		return ""
	}
	for range 1 + o.rng.IntN(min(o.voters-1, maxReplicas-o.c.In())) {
		o.deploy()
	}
	return fmt.Sprintf("scales up to %d", o.c.In())
}

// scaleDown may stop all voters at once.
func (o *operator) scaleDown() string {
	if o.unsettled(false) != "" || o.faults > 0 || o.c.In() == o.voters {
		return ""
	}
	up := o.c.Up()
	o.rng.Shuffle(len(up), func(a, b int) { up[a], up[b] = up[b], up[a] })
	if o.rng.IntN(2) == 0 {
		slices.Sort(up)
		slices.Reverse(up) // the oldest go, and they are the voters
	}
	o.shutDown(up[o.voters:]...)
	for _, i := range up[o.voters:] {
		o.destroy(i)
	}
	return fmt.Sprintf("has scaled down to %d", o.voters)
}

// replace is a step of a rollout. It does not always wait for the new replica.
func (o *operator) replace() string {
	i, ok := o.dispensable()
	if !ok || o.c.In() >= maxReplicas {
		return ""
	}
	j := o.deploy()
	if o.wait(o.within(3 * o.r.plan.election)); !o.c.At(i).Down {
		o.shutDown(i)
	}
	o.destroy(i)
	return fmt.Sprintf("has replaced %s with %s", o.c.At(i).ID, o.c.At(j).ID)
}

func (o *operator) kill() string {
	i, ok := o.dispensable()
	if !ok {
		return ""
	}
	o.c.Crash(i)
	o.destroy(i)
	return fmt.Sprintf("kills %s, and starts %s", o.c.At(i).ID, o.c.At(o.deploy()).ID)
}

// loseInitialMember destroys one replica during the bootstrap, whatever the others have come to.
func (o *operator) loseInitialMember() string {
	i, ok := o.victim()
	if !ok || o.lostInitialMember {
		return ""
	}
	o.lostInitialMember = true
	o.c.Crash(i)
	o.destroy(i)
	return fmt.Sprintf("kills %s, and starts %s", o.c.At(i).ID, o.c.At(o.deploy()).ID)
}

func (o *operator) loseDisk() string {
	i, ok := o.dispensable()
	if !ok {
		return ""
	}
	o.c.Crash(i)
	o.earlier[i] = o.c.At(i).FS
	o.swapDisk(i, disk.NewMem())
	o.later(2*o.r.plan.election, func() { o.start(i) })
	return o.c.At(i).ID + " loses its disk"
}

// earlierDisk brings back a disk from an earlier start. A member cannot detect one from its present
// start, or from before a start that the others have not heard of.
func (o *operator) earlierDisk() string {
	i, ok := o.dispensable()
	if !ok || o.earlier[i] == nil || o.faults > 0 || !o.allKnow(i) {
		return ""
	}
	o.c.Crash(i)
	fs := o.earlier[i]
	o.earlier[i] = o.c.At(i).FS
	o.swapDisk(i, fs)
	o.rolledBack = append(o.rolledBack, i)
	o.start(i)
	return o.c.At(i).ID + " has started with an earlier disk"
}

// foreignDisk starts a replica with its disk from the first bootstrap, until somebody notices and
// empties it.
func (o *operator) foreignDisk() string {
	i, ok := o.dispensable()
	if !ok || o.foreign[i] == nil {
		return ""
	}
	m := o.c.At(i)
	o.c.Crash(i)
	o.swapDisk(i, o.foreign[i])
	delete(o.foreign, i)
	o.lineage.setForeign(i, true)
	o.publish()
	o.start(i)
	o.later(2*o.longFault(), func() {
		if m.Out {
			return
		}
		if _, err := m.DB().Get(context.Background(), "of the first bootstrap", replkv.Local()); err != nil {
			o.r.fail("%s has lost the data of the first bootstrap: %v", m.ID, err)
		}
		o.note("empties %s", m.ID)
		o.c.Crash(i)
		o.swapDisk(i, disk.NewMem())
		o.start(i)
		o.lineage.setForeign(i, false)
	})
	return m.ID + " starts with a disk of the first bootstrap"
}
