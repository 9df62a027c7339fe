package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// Config selects what to simulate.
type Config struct {
	Seed    uint64
	Length  time.Duration // how long the faults and the load last, in virtual time; 0 means 30 s
	Profile string        // profile of the faults; "" means that the seed selects one
	Out     string        // directory for reports; "" means the system's temporary directory
	Keep    bool          // also write reports for runs that passed
}

// DefaultLength is long enough for a dozen elections, and takes about a second of real time.
const DefaultLength = 30 * time.Second

// run is one simulation.
type run struct {
	cfg     Config
	plan    plan
	c       *cluster.Cluster
	log     *timeline
	hist    *history
	cover   counters
	clients int
	work    []workload
	nemesis *nemesis
	remotes *remotes
	leaders leaders
	bucket  membucket.Bucket
	past    *past // nil if we do not know what was committed

	acknowledged int // number of operations that were acknowledged during the faults

	mu       sync.Mutex // protects the field below
	failures []string
}

// workload is one kind of work that clients do, together with its checks.
type workload interface {
	// begin prepares the workload on a healthy cluster.
	begin(ctx context.Context, r *run) error
	// clients returns functions that run concurrently until their ctx is done.
	clients(r *run) []func(ctx context.Context)
	// settle checks the cluster after all faults have ended, while no client is running.
	settle(ctx context.Context, r *run)
	// check examines what was recorded. It runs after the bubble has ended.
	check(r *run)
}

// workloads contains the workloads by name. The seed selects which ones run.
var workloads = map[string]func() workload{
	"append":   func() workload { return appends{} },
	"bank":     func() workload { return &bank{} },
	"lease":    func() workload { return &leases{} },
	"lock":     func() workload { return &locks{} },
	"register": func() workload { return registers{} },
	"set":      func() workload { return sets{} },
	"watch":    func() workload { return &watches{} },
}

func workloadNames() (names []string) {
	for name := range workloads {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// Run simulates a seed. If anything is wrong, it fails t with a report.
func Run(t *testing.T, cfg Config) Coverage {
	t.Helper()
	if cfg.Length == 0 {
		cfg.Length = DefaultLength
	}
	if cfg.Out == "" {
		cfg.Out = os.TempDir()
	}
	p, err := newPlan(cfg)
	if err != nil {
		t.Fatal(err)
	}
	r := newRun(cfg, p)
	for _, name := range p.workloads {
		r.work = append(r.work, workloads[name]())
	}
	r.bubble(t)
	if tracing() {
		r.trace(t)
	}
	r.check()
	r.checkLoad()
	r.report(t)
	return r.cover.by
}

func newRun(cfg Config, p plan) *run {
	return &run{cfg: cfg, plan: p, hist: &history{}, cover: counters{by: Coverage{}}}
}

// bubble is the part of the run that uses virtual time.
func (r *run) bubble(t *testing.T) {
	defer func() {
		// After a disk failure, some of Pebble's goroutines keep running, because they cannot be
		// stopped safely (see docs/guarantees.md).
		p := recover()
		if p == nil {
			return
		}
		ended := strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited")
		if !ended || r.nemesis == nil || !r.nemesis.stranded {
			r.fail("leaked goroutines: %v\n%s", p, leftGoroutines())
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		r.log = &timeline{began: time.Now()}
		if err := r.inside(); err != nil {
			r.fail("%v", err)
		}
	})
}

// leftGoroutines returns the stacks of the goroutines that are still in a bubble.
func leftGoroutines() string {
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	var b strings.Builder
	for g := range strings.SplitSeq(string(stacks), "\n\n") {
		if head, _, _ := strings.Cut(g, "\n"); strings.Contains(head, "synctest bubble") {
			b.WriteString(g + "\n\n")
		}
	}
	return b.String()
}

// inside runs the cluster from start to finish, inside the bubble.
func (r *run) inside() (err error) {
	defer func() { err = errors.Join(err, r.close()) }()
	if err := r.open(); err != nil {
		return err
	}
	whole := context.Background()
	for _, w := range r.work {
		if err := w.begin(whole, r); err != nil {
			return fmt.Errorf("begin: %w", err)
		}
	}
	r.disturbArchive()
	r.load()
	began := time.Now()
	if err := r.nemesis.heal(); err != nil {
		return fmt.Errorf("recover from all faults: %w", err)
	}
	r.log.add("nemesis", "healthy again after %v", time.Since(began))
	if err := r.nemesis.rollout.complete(whole); err != nil {
		return err
	}
	r.lastWrites(whole)
	for _, w := range r.work {
		w.settle(whole, r)
	}
	if err := r.readPast(whole); err != nil {
		return err
	}
	if err := r.checkArchive(whole); err != nil {
		return err
	}
	r.nemesis.besiege()
	if err := r.c.CheckEqual(); err != nil { // before a repair can hide a difference
		return err
	}
	if err := r.nemesis.rot(); err != nil {
		return err
	}
	if err := r.c.CheckEqual(); err != nil {
		return err
	}
	up := r.c.Up()
	if err := r.c.CheckBackup(up[int(r.cfg.Seed%uint64(len(up)))]); err != nil {
		return err
	}
	r.cover.add(countSeconds, int(time.Since(r.log.began).Seconds()))
	return nil
}

// open starts the cluster, and waits until it is ready.
func (r *run) open() error {
	r.c = cluster.New(r.plan.members)
	r.nemesis = newNemesis(r)
	r.c.Config, r.c.Edges = r.configure, r.nemesis.edges
	r.remotes = &remotes{r: r, servers: map[int]*grpc.Server{}}
	r.nemesis.network()
	for i := range r.plan.members {
		if err := r.nemesis.start(i); err != nil {
			return fmt.Errorf("open member %d: %w", i, err)
		}
	}
	return r.c.Ready()
}

// load runs the clients and the nemesis for the configured length of time.
func (r *run) load() {
	ctx, cancel := context.WithTimeout(context.Background(), r.cfg.Length)
	defer cancel()
	before := r.hist.known()
	var wg sync.WaitGroup
	for _, w := range r.work {
		for _, client := range w.clients(r) {
			wg.Go(func() { client(ctx) })
		}
	}
	r.nemesis.run(ctx)
	wg.Wait()
	r.acknowledged = r.hist.known() - before + r.cover.of(countLeaseCalls)
}

// lastWrites checks that every member accepts a write after all faults have ended.
func (r *run) lastWrites(ctx context.Context) {
	for _, i := range r.c.Up() {
		key := fmt.Sprintf("last/%d", i)
		op := &Op{Kind: "last write", Member: r.c.Members[i].ID, Key: key, Puts: map[string]string{key: ""}}
		if err := r.note(op, func() (err error) {
			op.Revision, err = r.c.DB(i).Set(ctx, key, nil)
			return err
		}); err != nil {
			r.fail("a write failed although all faults had ended: %v", op)
		}
	}
}

// leastLoad is the minimum number of operations that must be acknowledged during the faults. With
// fewer, the run proves nothing. Each client makes one call before the first fault, but it may time
// out before the response arrives. A run whose clients mostly sleep while they hold a lease may
// have fewer than ten.
const leastLoad = 3

func (r *run) checkLoad() {
	if r.acknowledged < leastLoad {
		r.fail("%d calls were acknowledged during the faults, want at least %d", r.acknowledged, leastLoad)
	}
}

// teardown is the longest time that a stopped member may take to release its resources.
const teardown = 40 * time.Second

// close stops all members, and checks that they have released everything.
func (r *run) close() error {
	r.nemesis.duplicates.close()
	for _, m := range r.c.Members {
		if db := m.DB(); db != nil && db.Err() != nil {
			pause(context.Background(), teardown)
		}
	}
	err := errors.Join(r.remotes.close(), r.c.Close())
	pause(context.Background(), 10*time.Second) // gives sleeping background goroutines time to wake up and exit
	return err
}

func (r *run) configure(i int, cfg *replkv.Config) {
	r.plan.configure(cfg)
	if r.archived() {
		cfg.Archive.Bucket, cfg.Archive.MaxLoss = &r.bucket, time.Second
	}
	cfg.Events = r.events(cfg.ID)
	cfg.Logger = slog.New(memberLog{log: r.log, who: cfg.ID})
	cfg.PeerDialOptions = append(cfg.PeerDialOptions, r.nemesis.duplicates.options()...)
	cfg.Dial = r.nemesis.names.dialer(cfg.Dial)
	r.nemesis.watchElections(i, cfg)
	r.nemesis.watchStable(i, cfg)
	r.nemesis.eager(i, cfg)
	r.log.add(cfg.ID, "opens")
}

// fail records a failure.
func (r *run) fail(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	const enough = 50
	if len(r.failures) < enough {
		r.failures = append(r.failures, fmt.Sprintf(format, args...))
	}
}

func (r *run) failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failures) > 0
}

// readPast reads from each member what was committed, and checks that all members report the same.
// If the history may have been compacted, it relies on the events that the watches received.
func (r *run) readPast(ctx context.Context) (err error) {
	if r.plan.history >= 0 {
		for _, w := range r.work {
			if w, ok := w.(*watches); ok {
				r.past, err = newPast(w.seen(), w.final)
			}
		}
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	events := map[replkv.Revision][]replkv.Event{}
	ups := r.c.Up()
	final, err := r.c.DB(ups[0]).Revision(ctx)
	if err != nil {
		return fmt.Errorf("read the final revision: %w", err)
	}
	for _, i := range ups {
		if err := r.readMember(ctx, i, final, events); err != nil {
			return err
		}
	}
	r.past, err = newPast(events, final)
	if err == nil && !r.past.whole() {
		err = fmt.Errorf("revisions are missing from the history")
	}
	return err
}

func (r *run) readMember(ctx context.Context, i int, final replkv.Revision, events map[replkv.Revision][]replkv.Event) error {
	if final < 2 {
		return nil
	}
	for c, err := range r.c.DB(i).Watch(ctx, replkv.All(), replkv.FromRevision(2)) {
		if err != nil {
			return fmt.Errorf("read the history of member %d: %w", i, err)
		}
		known, ok := events[c.Revision]
		if ok && !slices.EqualFunc(known, c.Events, func(a, b replkv.Event) bool { return a.Kind == b.Kind && same(a.Item, b.Item) }) {
			return fmt.Errorf("member %d reports %v at revision %d, but another member reports %v", i, c.Events, c.Revision, known)
		}
		if events[c.Revision] = c.Events; c.Revision >= final {
			break
		}
	}
	return nil
}

// check examines what was recorded.
func (r *run) check() {
	for _, o := range r.hist.ops {
		r.cover.add(countOps, 1)
		switch o.Outcome {
		case replkv.OutcomeDone:
			r.count(countDone)
			if o.dropped() {
				r.count(countDropped)
			}
		case replkv.OutcomeNotDone:
			r.count(countNotDone)
		default:
			r.count(countUnknown)
			if o.Conditional {
				r.count(countUnknownIf)
			}
		}
	}
	switch {
	case r.past != nil:
		r.past.checkVersions(r)
		r.checkPast()
	case !r.failed():
		r.fail("nothing is known about what was committed")
	}
	for _, w := range r.work {
		w.check(r)
	}
	r.checkElections()
}

// checkElections fails the run if there were suspiciously many elections, because leaders should
// only change as a result of faults.
func (r *run) checkElections() {
	seconds := int((r.cfg.Length + time.Minute).Seconds())
	if n := r.cover.by[countElections]; n > seconds {
		r.fail("there were %d elections in %v", n, r.cfg.Length)
	}
}
