package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/tests/sim/kube"
)

// ProfileOrchestrator replaces the nemesis with a model of Kubernetes, which runs a manifest of
// examples/recipes.
const ProfileOrchestrator = "orchestrator"

const (
	podVoters = 3                      // Config.Voters in the manifests
	round     = 100 * time.Millisecond // how often the controllers act
	stepLimit = 5 * time.Minute        // only a failing run reaches it
)

// orchestrator connects the controllers of package kube to a cluster. Its pods are in pods.go, what
// their owner does is in steps.go, and the judge is in contract.go.
type orchestrator struct {
	r      *run
	c      *cluster.Cluster
	rng    *rand.Rand
	script *rand.Rand // chooses the steps, so that they do not depend on the timing
	names  cluster.Registry
	judge  *contract
	jobs   sync.WaitGroup
	service

	set      kube.Settings
	onSignal reaction
	cacheFor time.Duration // how long the name server keeps an answer
	startsIn time.Duration // the longest time that a pod waits for its address, and then for its container
	zoned    bool          // the nodes are in three zones
	eager    bool          // the kubelet probes a container that is not ready more often than the period

	spec      kube.Spec
	revisions int   // the newest revision
	broken    int   // a revision with a wrong image, or -1
	sizes     []int // of the ReplicaSets
	pods      []*pod
	draining  []*pod
	zones     []string // of the members; a volume stays in its zone
	addrs     []string // all that pods have had

	refreshed, lastRemoval time.Time // of the name, and of a pod
}

func newOrchestrator(r *run) *orchestrator {
	rng := r.cfg.random(streamOrchestrator)
	o := &orchestrator{r: r, rng: rng, script: r.cfg.random(streamSteps), broken: -1,
		set:      pick(rng, kube.Deployment, kube.Deployment, kube.StatefulSet),
		onSignal: pick(rng, shutsDown, shutsDown, exits, exits, ignores),
		cacheFor: time.Second * pick[time.Duration](rng, 0, 1, 5, 5, 30),
		startsIn: time.Second * pick[time.Duration](rng, 1, 1, 3, 8),
		eager:    rng.IntN(4) > 0,
		zoned:    rng.IntN(2) == 0}
	p := &r.plan
	p.members = podVoters
	// The manifests keep the default timeouts.
	p.election = time.Second
	p.request = 10 * time.Second
	p.remote = false
	p.rollout = false
	p.grows = false
	p.pause, p.snapshot = 4*p.pause, max(p.snapshot, 8<<10) // the load lasts for minutes
	p.delay = min(p.delay, 10*time.Millisecond)
	return o
}

func (o *orchestrator) note(format string, args ...any) { o.r.log.add("nemesis", format, args...) }

func (o *orchestrator) within(d time.Duration) time.Duration {
	return time.Duration(1 + o.rng.Int64N(int64(d)))
}

// inside runs the application from start to finish, inside the bubble.
func (o *orchestrator) inside() error {
	return o.withApplication(func() error {
		if err := o.routine(); err != nil || o.r.failed() || o.script.IntN(2) == 0 {
			return err
		}
		return o.upheaval()
	})
}

// withApplication deploys the application, calls do, and ends all pods.
func (o *orchestrator) withApplication(do func() error) (err error) {
	o.c = cluster.New(0)
	o.c.Config, o.c.Registry = o.configure, &o.names
	o.r.c, o.service.c = o.c, o.c
	o.note("StatefulSet %v, on SIGTERM the program %s, names are cached for %v, pods start within twice %v, eager probes %v, zones %v",
		o.set.Stateful, o.onSignal, o.cacheFor, o.startsIn, o.eager, o.zoned)
	lineage := watchLineages(o.r)
	o.judge = newContract(o.r)
	defer func() {
		lineage.stop()
		o.judge.stop()
		for _, p := range o.pods {
			o.kill(p)
		}
		o.jobs.Wait()
		o.c.Net.Heal()
		err = errors.Join(err, o.c.Close())
		pause(context.Background(), teardown)
		o.r.cover.add(countSeconds, int(time.Since(o.r.log.began).Seconds()))
	}()
	if err := o.deploy(); err != nil {
		return err
	}
	return do()
}

func (o *orchestrator) configure(i int, cfg *replkv.Config) {
	o.r.plan.configure(cfg)
	cfg.Voters = podVoters
	cfg.ClusterToken = "production"
	cfg.Zone = o.zones[i]
	cfg.ReplaceAfter = o.set.ReplaceAfter
	if !o.set.Stateful {
		cfg.Archive = archive.Config{Bucket: &o.r.bucket, RestoreEmpty: true}
	}
	o.r.observe(cfg)
}

// routine takes ordinary steps under load, one after another. They must keep the quorum and every
// write.
func (o *orchestrator) routine() (err error) {
	r, whole := o.r, context.Background()
	r.load = r.newLoad(&o.service)
	if err := r.load.Begin(whole); err != nil {
		return err
	}
	defer r.load.Abandon()
	o.judge.demandQuorum()
	ctx, cancel := context.WithCancel(whole)
	r.load.Run(ctx, func() {
		defer cancel()
		for end := time.Now().Add(3 * r.cfg.Length / 2); err == nil && time.Now().Before(end); {
			err = o.take(pick(o.script, ordinarySteps...))
		}
	})
	if err == nil {
		err = o.await("the return to three voters", o.recovered)
	}
	if o.judge.stop(); err != nil {
		return err
	}
	r.load.WriteEverywhere(whole)
	r.load.Settle(whole)
	if err := r.load.ReadPast(whole); err != nil {
		return err
	}
	return o.c.CheckEqual()
}

// upheaval takes a step that may cost the quorum. The cluster must recover, or say that it cannot.
func (o *orchestrator) upheaval() error {
	dead := slices.DeleteFunc(slices.Clone(o.pods), func(p *pod) bool { return !p.dead() })
	if !o.set.Stateful { // a restore disregards the addresses of a minority
		dead = dead[min(len(dead), podVoters/2):]
	}
	for _, p := range dead {
		o.remove(p) // initial members would wait for its address
	}
	if err := o.judge.recordWrites(); err != nil {
		return err
	}
	o.wait(maxLoss + archiveSlack)
	if !o.set.Stateful {
		o.judge.allowRestore()
	}
	s := pick(o.script, largeSteps...)
	if o.script.IntN(10) == 0 {
		s = costlyStep
	}
	if err := o.take(s); err != nil {
		return err
	}
	var lostSince time.Time
	if err := o.await("a recovery, or the verdict that the quorum is lost", func() bool {
		if lostSince.IsZero() || !o.steady() || !o.judge.admitsLoss() {
			lostSince = time.Now()
		}
		return o.recovered() || time.Since(lostSince) > outageLimit
	}); err != nil {
		return err
	}
	if !o.recovered() {
		if s.name == deleteAllStep.name && o.onSignal == shutsDown {
			return errors.New("the quorum is lost although all deleted pods have called Shutdown")
		}
		o.r.count(countQuorumsLost)
		o.repair()
		if err := o.await("the recovery by the manual", o.recovered); err != nil {
			return err
		}
	}
	o.judge.stop()
	return errors.Join(o.judge.checkWrites(), o.c.CheckEqual())
}

// act is one round of the kubelets, the controllers and the name server.
func (o *orchestrator) act() {
	for _, p := range slices.Clone(o.pods) {
		o.tend(p)
	}
	o.draining = slices.DeleteFunc(o.draining, func(p *pod) bool {
		evicted := o.set.MayEvict(o.spec, o.view(), p.view())
		if evicted {
			o.delete(p)
		}
		return evicted
	})
	var a kube.Actions
	if view := o.view(); o.set.Stateful {
		a = kube.ParallelSet(o.spec, view)
	} else {
		o.rng.Shuffle(len(view), func(i, j int) { view[i], view[j] = view[j], view[i] })
		o.sizes = o.set.Resize(o.spec, o.sizes, view)
		a = kube.ReplicaSets(o.sizes, view)
	}
	for _, p := range slices.Clone(o.pods) {
		if slices.Contains(a.Delete, p.number) {
			o.delete(p)
		}
	}
	for _, p := range a.Create {
		o.create(p)
	}
	if o.rng.IntN(15) == 0 && len(o.pods) > 0 {
		o.freeze(pick(o.rng, o.pods...), o.within(400*time.Millisecond))
	}
	o.refreshName()
	o.route(o.pods)
}

// refreshName makes the name resolve to each pod that has an address, even if it is terminating or
// its node is dead.
func (o *orchestrator) refreshName() {
	if time.Since(o.refreshed) < o.cacheFor {
		return
	}
	o.refreshed = time.Now()
	for _, addr := range o.addrs {
		o.names.List(addr, o.holder(addr) != nil)
	}
}

func (o *orchestrator) view() (pods []kube.Pod) {
	for _, p := range o.pods {
		pods = append(pods, p.view())
	}
	return pods
}

// wait lets the controllers work for d.
func (o *orchestrator) wait(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && !o.r.failed(); pause(context.Background(), round) {
		o.act()
	}
}

// await lets the controllers work until done returns true.
func (o *orchestrator) await(what string, done func() bool) error {
	for began := time.Now(); ; pause(context.Background(), round) {
		if o.act(); !o.r.failed() && done() {
			return nil
		}
		if o.r.failed() || time.Since(began) > stepLimit {
			return fmt.Errorf("waited %v in vain for %s:%s", time.Since(began).Round(time.Second), what, o.describe())
		}
	}
}

func (o *orchestrator) describe() string {
	var b strings.Builder
	for _, p := range o.pods {
		fmt.Fprintf(&b, "\n\t%s at %q, %+v", p.member.ID, p.addr, p.view())
		if p.container != nil {
			s := p.container.db.Status()
			fmt.Fprintf(&b, ", voters %v: %v", votersOf(s), s.Health)
		}
	}
	return b.String()
}

func (o *orchestrator) complete() bool {
	return len(o.draining) == 0 && o.set.Complete(o.spec, o.view())
}

// steady reports whether no pod on a living node is starting or terminating.
func (o *orchestrator) steady() bool {
	return !slices.ContainsFunc(o.pods, func(p *pod) bool { return !p.dead() && (p.container == nil || p.terminating()) })
}

// recovered is for the judge only. No step may depend on it, because Kubernetes cannot see who
// votes.
func (o *orchestrator) recovered() bool { return o.complete() && o.steady() && o.judge.fullStrength() }
