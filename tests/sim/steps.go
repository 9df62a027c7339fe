package sim

import (
	"slices"
	"time"

	"github.com/replkv/replkv/tests/sim/kube"
)

// A step is something that the owner of an application does, or that happens to it. It is counted
// under its name.
type step struct {
	name string
	do   func(o *orchestrator) error
}

var (
	rollOutStep = step{"rollouts", (*orchestrator).rollOut}
	drainStep   = step{"drains of all nodes", (*orchestrator).drain}

	// An ordinary step ends when Kubernetes shows that all pods are available.
	ordinarySteps = []step{rollOutStep, rollOutStep, rollOutStep, drainStep, drainStep, drainStep,
		{"dead nodes", (*orchestrator).loseNode},
		{"crash loops", (*orchestrator).crashLoop},
		{"rollouts of a wrong image", (*orchestrator).wrongImage},
		{"additions of replicas", (*orchestrator).addReplicas}}

	deleteAllStep = step{"deletions of all pods", (*orchestrator).deleteAll}

	// A large step may take more than one voter at a time.
	largeSteps = []step{
		{"scalings to zero", (*orchestrator).scaleToZero},
		{"scalings below the voters", (*orchestrator).scaleBelowVoters},
		deleteAllStep,
		{"drains during a rollout", (*orchestrator).drainDuringRollout}}
	// This large step takes several times the CPU of a run, so it is chosen less often.
	costlyStep = step{"scalings to 20", (*orchestrator).scaleTo20}
)

func (o *orchestrator) take(s step) error {
	o.note("step: %s", s.name)
	o.r.count(s.name)
	return s.do(o)
}

func (o *orchestrator) newRevision() {
	o.revisions++
	o.spec.Revision = o.revisions
}

func (o *orchestrator) scale(replicas int) {
	o.note("scales to %d", replicas)
	o.spec.Replicas = replicas
}

// running returns the pods that are not terminating, in a random order.
func (o *orchestrator) running() []*pod {
	pods := slices.DeleteFunc(slices.Clone(o.pods), (*pod).terminating)
	o.rng.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
	return pods
}

// awaitHandOver separates a step from the last one. A rollout is complete as soon as its last old
// pod is deleted, but that pod's vote has yet to move. Without Shutdown, that takes until the pod
// has left the name, or ReplaceAfter.
func (o *orchestrator) awaitHandOver() error {
	err := o.await("the end of terminating pods", o.steady)
	if o.onSignal != shutsDown {
		o.wait(time.Until(o.lastRemoval.Add(o.cacheFor + 10*time.Second)))
	}
	return err
}

// deploy is the first deploy. If it has a wrong image, the owner corrects that as the manifests
// say.
func (o *orchestrator) deploy() error {
	if o.scale(o.set.Replicas); o.script.IntN(8) == 0 {
		o.r.count(countWrongDeploys)
		o.broken = o.spec.Revision
		o.wait(o.within(10 * time.Second))
		o.newRevision()
		o.wait(o.within(20 * time.Second))
		if !o.set.Stateful {
			o.sizes[o.broken] = 0
		}
		for _, p := range o.running() {
			if p.revision == o.broken {
				o.delete(p)
			}
		}
	}
	return o.await("the first deploy", o.complete)
}

func (o *orchestrator) rollOut() error {
	o.newRevision()
	return o.await("the rollout", o.complete)
}

// drain replaces all nodes, as an upgrade of Kubernetes does. Only the disruption budget holds it
// back.
//
// A Deployment whose program ignores SIGTERM gets one drain at a time. Its evicted pods keep voting
// while their successors become ready, and are then killed within seconds of each other. The store
// sees no sign of that.
func (o *orchestrator) drain() error {
	atOnce := len(o.pods)
	if o.onSignal == ignores && !o.set.Stateful {
		atOnce = 1
	}
	for pods := range slices.Chunk(o.running(), atOnce) {
		if err := o.awaitHandOver(); err != nil {
			return err
		}
		o.draining = pods
		if err := o.await("the drains", o.complete); err != nil {
			return err
		}
	}
	return nil
}

// loseNode lets a node die. If it is deleted late, a Deployment's next steps happen while its
// address is in the name.
func (o *orchestrator) loseNode() error {
	if err := o.awaitHandOver(); err != nil {
		return err
	}
	p, lasts := o.running()[0], o.within(kube.NodeGrace)
	if !o.set.Stateful && o.script.IntN(2) == 0 {
		lasts = time.Hour
	}
	o.killNode(p, lasts)
	if err := o.await("the dead pod's successor", func() bool { return (p.terminating() || !slices.Contains(o.pods, p)) && o.complete() }); err != nil || !p.terminating() {
		return err
	}
	return o.take(pick(o.script, rollOutStep, drainStep))
}

func (o *orchestrator) crashLoop() error {
	if err := o.awaitHandOver(); err != nil {
		return err
	}
	p := o.running()[0]
	p.crashes = 2 + o.rng.IntN(2)
	return o.await("the end of the crash loop", func() bool { return p.crashes == 0 && o.complete() })
}

// wrongImage rolls out pods that never become available, and undoes that.
func (o *orchestrator) wrongImage() error {
	good := o.spec.Revision
	o.newRevision()
	o.broken = o.spec.Revision
	o.wait(o.within(40 * time.Second))
	o.note("undoes the rollout")
	o.spec.Revision = good
	err := o.await("the rollback", o.complete)
	o.broken = -1
	return err
}

func (o *orchestrator) addReplicas() error {
	o.scale(min(o.spec.Replicas+1+o.rng.IntN(2), 5))
	return o.await("the new replicas", o.complete)
}

// scaleTo20 goes back when the new pods are available, or earlier.
func (o *orchestrator) scaleTo20() (err error) {
	if o.scale(20); o.rng.IntN(2) == 0 {
		o.wait(o.within(15 * time.Second))
	} else {
		err = o.await("20 replicas", o.complete)
	}
	o.scale(o.set.Replicas)
	return err
}

// scaleToZero comes back with too few new volumes for a cluster of their own, as kubernetes.yaml
// demands.
func (o *orchestrator) scaleToZero() error {
	before := o.spec.Replicas
	o.scale(0)
	o.wait(o.within(40 * time.Second))
	o.scale(pick(o.rng, o.set.Replicas, before, before+podVoters-1))
	return nil
}

func (o *orchestrator) scaleBelowVoters() error {
	o.scale(1 + o.rng.IntN(podVoters-1))
	o.wait(o.within(40 * time.Second))
	o.scale(o.set.Replicas)
	return nil
}

func (o *orchestrator) deleteAll() error {
	for _, p := range o.running() {
		o.delete(p)
	}
	return nil
}

func (o *orchestrator) drainDuringRollout() error {
	o.newRevision()
	o.wait(o.within(20 * time.Second))
	o.draining = o.running()
	return nil
}

// repair does what the manual advises after the loss of the quorum. It brings back all volumes.
// Without volumes, it deletes the survivors, so that their successors restore the archive.
func (o *orchestrator) repair() {
	o.note("follows the manual, because the quorum is lost")
	if o.draining = nil; o.set.Stateful {
		o.scale(o.c.Len())
		return
	}
	for _, p := range o.running() {
		o.delete(p)
	}
}
