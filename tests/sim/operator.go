package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
)

// ProfileReplicas replaces the nemesis with an operator, who treats members with Config.Voters as
// an orchestrator treats replicas. Nobody changes the members by hand.
const ProfileReplicas = "replicas"

// operator starts, stops and replaces replicas. Its deeds are in deeds.go.
type operator struct {
	r       *run
	c       *cluster.Cluster
	rng     *rand.Rand
	names   cluster.Registry
	lineage *lineages

	voters       int
	replaceAfter time.Duration
	list         string // Config.Peers; "" if the replicas join a name

	alone             bool // the next replica that starts bootstraps a cluster by itself
	lostInitialMember bool // in the present bootstrap
	pending           []undo
	faults            int               // that have not been undone
	earlier           map[int]*disk.Mem // a disk from an earlier start of each replica
	rolledBack        []int             // the replicas that have started with such a disk, until the others accept them
	foreign           map[int]*disk.Mem // the disks of an earlier bootstrap

	mu      sync.Mutex // protects the field below
	serving []int      // the replicas that clients call
}

func newOperator(r *run) *operator {
	o := &operator{r: r, rng: r.cfg.random(streamOperator), voters: r.plan.members, earlier: map[int]*disk.Mem{}, foreign: map[int]*disk.Mem{}}
	o.replaceAfter = time.Duration(3+o.rng.IntN(6)) * r.plan.election
	r.plan.remote, r.plan.rollout = false, false
	return o
}

func (o *operator) note(format string, args ...any) { o.r.log.add("nemesis", format, args...) }

// inside runs the replicas from start to finish, inside the bubble.
func (o *operator) inside() (err error) {
	r := o.r
	o.c = cluster.New(o.voters)
	r.c = o.c
	o.c.Config = o.configure
	o.c.Edges = func(i int, e *hook.Edges) { e.SmallPieces = smallPieces(i) }
	if o.rng.IntN(4) > 0 {
		o.c.Registry = &o.names
		for range o.rng.IntN(o.voters) { // too few for two clusters
			o.c.Add()
		}
	} else {
		var all []replkv.Member
		for _, m := range o.c.Members {
			all = append(all, replkv.Member{ID: m.ID, Addr: m.Addr})
		}
		o.list = peerlist.Format(all...)
	}
	o.lineage = watchLineages(r)
	defer func() {
		o.lineage.stop()
		err = errors.Join(err, o.c.Close())
		pause(context.Background(), teardown)
	}()
	found := o.found
	if r.plan.grows = r.plan.grows && o.list == ""; r.plan.grows {
		found = o.grow
		r.plan.snapshot, r.plan.trailing = 64<<20, 1 // the log keeps its beginning, and is sent in small parts
	}
	if err := found(); err != nil {
		return err
	}
	if !r.plan.grows && o.rng.IntN(2) == 0 {
		if err := o.bootstrapAgain(); err != nil {
			return err
		}
	}
	return o.work()
}

func (o *operator) configure(i int, cfg *replkv.Config) {
	o.r.plan.configure(cfg)
	cfg.Voters = o.voters
	cfg.ReplaceAfter = o.replaceAfter
	cfg.AvoidLeading = i == int(o.r.cfg.Seed%8)
	if o.list != "" {
		cfg.InitialCluster = nil
		cfg.Join = nil
		cfg.Peers = o.list
	}
	if m := o.c.At(i); o.alone {
		cfg.Addr = m.Addr
		cfg.Join = nil
		cfg.Peers = peerlist.Format(replkv.Member{ID: m.ID, Addr: m.Addr})
	}
	o.r.observe(cfg)
	o.r.log.add(cfg.ID, "opens at %s", o.c.At(i).Addr)
}

// observe adds a replica's events and log to the timeline and to the counters.
func (r *run) observe(cfg *replkv.Config) {
	cfg.Events = r.events(cfg.ID)
	elected := cfg.Events.LeaderChanged
	cfg.Events.LeaderChanged = func(e replkv.Election) {
		if elected(e); e.LeaderID == cfg.ID {
			r.count(countElections)
		}
	}
	cfg.Logger = slog.New(counted{memberLog{log: r.log, who: cfg.ID}, r})
}

// counted counts the changes that members log.
type counted struct {
	slog.Handler
	r *run
}

func (h counted) WithAttrs(attrs []slog.Attr) slog.Handler {
	return counted{h.Handler.WithAttrs(attrs), h.r}
}

func (h counted) Handle(ctx context.Context, record slog.Record) error {
	for prefix, event := range map[string]string{"made a voter a spare": countHandedOn, "removed a silent": countDropped, "the cluster does not accept": countRejoined} {
		if strings.HasPrefix(record.Message, prefix) {
			h.r.count(event)
		}
	}
	return h.Handler.Handle(ctx, record)
}

// found starts empty replicas in any order, while answers to look-ups are wrong, and machines fail.
func (o *operator) found() error {
	o.r.count(countBootstraps)
	o.lostInitialMember = false
	for _, i := range o.rng.Perm(o.c.Len()) {
		if o.c.At(i).Out {
			continue
		}
		o.relist(o.c.At(i).Addr, 2*o.r.plan.election)
		o.later(2*o.r.plan.election, func() { o.start(i) })
	}
	deeds := []func() string{o.distort, o.distort, o.crash, o.cutOff}
	if o.list == "" {
		deeds = append(deeds, o.loseInitialMember)
	}
	o.act(time.Now().Add(6*o.r.plan.election), o.r.plan.election, deeds)
	return o.heal()
}

// bootstrapAgain writes to the cluster, destroys it, and keeps its disks.
func (o *operator) bootstrapAgain() error {
	for _, i := range o.c.Up() {
		if _, err := o.c.DB(i).Set(context.Background(), "of the first bootstrap", nil); err != nil {
			return err
		}
	}
	if err := o.c.Ready(); err != nil {
		return err
	}
	o.note("bootstraps the cluster again")
	for _, i := range o.c.Up() {
		m := o.c.At(i)
		if err := m.DB().Close(); err != nil {
			return err
		}
		o.names.List(m.Addr, false)
		m.Down, o.foreign[i] = true, m.FS
		o.swapDisk(i, disk.NewMem())
	}
	return o.found()
}

// work runs the load while the operator acts, and checks the result.
func (o *operator) work() error {
	r, whole := o.r, context.Background()
	clear(o.earlier) // they may have no lineage yet
	o.publish()
	r.load = r.newLoad(o)
	if err := r.load.Begin(whole); err != nil {
		return err
	}
	defer r.load.Abandon()
	ctx, cancel := context.WithTimeout(whole, r.cfg.Length/time.Second*r.plan.election)
	defer cancel()
	end, _ := ctx.Deadline()
	deeds := []func() string{o.crash, o.cutOff, o.restart, o.loseDisk, o.loseDisk, o.earlierDisk, o.earlierDisk, o.foreignDisk}
	if o.list == "" {
		deeds = append(deeds, o.distort, o.scaleUp, o.scaleUp, o.scaleDown, o.replace, o.replace, o.kill)
	}
	r.load.Run(ctx, func() {
		if r.plan.grows {
			o.wait(o.within(3 * r.plan.election))
			o.note("%s", o.interruptReplay())
		}
		o.act(end, 3*r.plan.election, deeds)
	})
	if err := o.heal(); err != nil {
		return err
	}
	o.publish()
	r.load.WriteEverywhere(whole)
	r.load.Settle(whole)
	if err := r.load.ReadPast(whole); err != nil {
		return err
	}
	r.cover.add(countSeconds, int(time.Since(r.log.began).Seconds()))
	return errors.Join(o.c.CheckEqual(), r.awaitHealth())
}

// act does one of the deeds now and then. A deed returns "" if it is not possible at the moment.
func (o *operator) act(end time.Time, maxRest time.Duration, deeds []func() string) {
	for time.Now().Before(end) {
		o.wait(o.within(maxRest))
		for range 3 {
			if what := pick(o.rng, deeds...)(); what != "" {
				o.note("%s", what)
				break
			}
		}
	}
}

func (o *operator) within(d time.Duration) time.Duration {
	return time.Duration(1 + o.rng.Int64N(int64(d)))
}

// later calls do within d, or when the operator heals the cluster.
func (o *operator) later(d time.Duration, do func()) {
	o.pending = append(o.pending, undo{time.Now().Add(o.within(d)), "", do})
}

// fault is like later, for the end of a fault.
func (o *operator) fault(d time.Duration, end func()) {
	o.faults++
	o.later(d, func() {
		o.faults--
		end()
	})
}

// wait lets time pass. Meanwhile, it does what is due, and restarts replicas that have stopped.
func (o *operator) wait(d time.Duration) {
	for end := time.Now().Add(d); ; pause(context.Background(), o.r.plan.election/10) {
		for i := 0; i < len(o.pending); i++ {
			if u := o.pending[i]; !u.at.After(time.Now()) {
				o.pending = slices.Delete(o.pending, i, i+1)
				u.do()
				i--
			}
		}
		o.supervise()
		if o.publish(); !time.Now().Before(end) {
			return
		}
	}
}

// supervise restarts an initial member that has given up. No other replica may stop.
func (o *operator) supervise() {
	for _, i := range o.c.Up() {
		db := o.c.DB(i)
		if err := db.Err(); err == nil {
			continue
		} else if db.Status().Revision > 1 || !strings.Contains(err.Error(), "never had data") {
			o.r.fail("%s has stopped: %v", o.c.At(i).ID, err)
			o.c.At(i).Out = true
		}
		_ = db.Close() // it has stopped
		o.c.At(i).Down = true
		o.start(i)
	}
}

func (o *operator) start(i int) {
	if m := o.c.At(i); !m.Down || m.Out {
		return
	}
	for _, other := range o.c.Members {
		if m := o.c.At(i); other != m {
			o.c.Net.Delay(m.Host(), other.Host(), o.within(o.r.plan.delay))
			o.c.Net.Delay(other.Host(), m.Host(), o.within(o.r.plan.delay))
		}
	}
	if err := o.c.Open(i); err != nil {
		o.r.fail("%s does not start: %v", o.c.At(i).ID, err)
		o.c.At(i).Out = true
	}
}

// heal ends all faults, and waits until the cluster has looked after itself.
func (o *operator) heal() error {
	for len(o.pending) > 0 {
		for i := range o.pending {
			o.pending[i].at = time.Now()
		}
		o.wait(0)
	}
	began := time.Now()
	for o.unsettled(true) != "" {
		if o.wait(o.r.plan.election / 2); time.Since(began) > 60*o.r.plan.election || o.r.failed() {
			return fmt.Errorf("the cluster has not recovered: %s", o.unsettled(true))
		}
	}
	o.note("healthy after %v", time.Since(began))
	return nil
}

// unsettled returns why the cluster cannot afford to lose a replica, or "". If tidy is set, all
// members must be running.
func (o *operator) unsettled(tidy bool) string {
	var first replkv.Status
	voters := 0
	for i, m := range o.c.Members {
		switch {
		case m.Out:
			continue
		case m.Down:
			return m.ID + " is down"
		}
		s := o.c.DB(i).Status()
		if first.ID == "" {
			first = s
		}
		at := slices.IndexFunc(s.Members, func(x replkv.MemberStatus) bool { return x.ID == m.ID })
		switch {
		case at < 0 || !s.MayVote || s.Health.State == replkv.Unavailable || tidy && s.Health.State != replkv.Healthy:
			return fmt.Sprintf("%s is %v", m.ID, s.Health)
		case s.Lineage == [16]byte{} || s.Lineage != first.Lineage || s.MembershipIndex != first.MembershipIndex:
			return fmt.Sprintf("%s and %s differ in their members or lineage", m.ID, first.ID)
		case !s.Members[at].Nonvoter:
			voters++
		}
	}
	listed := len(slices.DeleteFunc(slices.Clone(first.Members), func(x replkv.MemberStatus) bool { return x.Nonvoter }))
	if voters != o.voters || listed != voters || tidy && len(first.Members) != o.c.In() {
		return fmt.Sprintf("%d replicas run and %d of them vote, but the members are %v", o.c.In(), voters, first.Members)
	}
	return ""
}

// publish tells the clients which replicas to call. One with a foreign disk would answer local
// reads from its own history.
func (o *operator) publish() {
	serving := slices.DeleteFunc(o.c.Up(), o.lineage.isForeign)
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(serving) > 0 {
		o.serving = serving
	}
}

// maxReplicas is the largest number of replicas that run at once.
const maxReplicas = 8

// Len implements workload.Cluster. Each of its members stands for one of the replicas that run at
// the moment.
func (o *operator) Len() int { return maxReplicas }

// Member implements workload.Cluster.
func (o *operator) Member(i int) (concurrency.Store, string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.c.At(o.serving[i%len(o.serving)])
	return m.DB(), m.ID
}

// Leader implements workload.Cluster.
func (o *operator) Leader() (int, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.IndexFunc(o.serving, func(i int) bool { return o.c.DB(i).Status().Role == "leader" })
	return max(i, 0), i >= 0
}

// Up implements workload.Cluster.
func (o *operator) Up() (up []int) {
	for i := range o.c.Up() {
		up = append(up, i)
	}
	return up
}
