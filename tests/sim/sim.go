package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/tests/sim/lifecycle"
	"github.com/replkv/replkv/tests/sim/workload"
)

// Config selects what to simulate.
type Config struct {
	Seed    uint64
	Length  time.Duration // how long the faults and the load last, in virtual time; 0 means 30 s
	Profile string        // profile of the faults; "" means that the seed selects one
	Out     string        // directory for reports; "" means the system's temporary directory
	Keep    bool          // also write reports for runs that passed
	Steps   []int         // the positions of the steps that ProfileLifecycle takes; nil means all, and shrinks a failure
}

// DefaultLength is long enough for a dozen elections, and takes about a second of real time.
const DefaultLength = 30 * time.Second

// run is one simulation.
type run struct {
	cfg     Config
	plan    plan
	c       *cluster.Cluster
	log     *timeline
	load    *workload.Load
	cover   counters
	nemesis *nemesis
	remotes *remotes
	leaders leaders
	bucket  membucket.Bucket
	life    lifecycle.Result

	mu       sync.Mutex // protects the field below
	failures []string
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
	r.bubble(t)
	if tracing() {
		r.trace(t)
	}
	if r.load != nil {
		r.load.Check()
	}
	r.checkElections()
	r.shrink(t).report(t)
	return r.cover.by
}

func newRun(cfg Config, p plan) *run {
	return &run{cfg: cfg, plan: p, cover: counters{by: Coverage{}}}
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
		if stranded := r.life.DiskFailed || r.nemesis != nil && r.nemesis.stranded; !ended || !stranded {
			r.fail("leaked goroutines: %v\n%s", p, leftGoroutines())
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		r.log = &timeline{began: time.Now()}
		inside := r.inside
		switch r.cfg.Profile {
		case ProfileReplicas:
			inside = newOperator(r).inside
		case ProfileOrchestrator:
			inside = newOrchestrator(r).inside
		case ProfileLifecycle:
			inside = r.live
		}
		if err := inside(); err != nil {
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
	if err := r.load.Begin(whole); err != nil {
		return err
	}
	defer r.load.Abandon()
	r.disturbArchive()
	r.disturb()
	began := time.Now()
	if err := r.nemesis.heal(); err != nil {
		return fmt.Errorf("recover from all faults: %w", err)
	}
	r.log.add("nemesis", "healthy again after %v", time.Since(began))
	if err := r.nemesis.rollout.complete(whole); err != nil {
		return err
	}
	r.load.WriteEverywhere(whole)
	r.load.Settle(whole)
	for _, i := range r.c.Up() {
		r.cover.add(countDemoted, int(r.c.DB(i).Metrics().WatchDemotions))
	}
	if err := r.load.ReadPast(whole); err != nil {
		return err
	}
	if err := r.checkArchive(whole); err != nil {
		return err
	}
	if err := r.ordeal(whole); err != nil {
		return fmt.Errorf("the archive's ordeal: %w", err)
	}
	if err := r.nemesis.outlast(whole); err != nil {
		return fmt.Errorf("leases under changing leaders: %w", err)
	}
	r.nemesis.besiege()
	if r.plan.late {
		r.nemesis.late.checkAlone()
	}
	if err := r.c.CheckEqual(); err != nil { // before a repair can hide a difference
		return err
	}
	if err := r.nemesis.rot(); err != nil {
		return err
	}
	if err := r.awaitHealth(); err != nil {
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

// awaitHealth returns an error unless the verdicts and probes of all members become good by themselves.
func (r *run) awaitHealth() error {
	const within = 2 * time.Minute
	for end := time.Now().Add(within); ; pause(context.Background(), r.plan.election) {
		var err error
		for _, i := range r.c.Up() {
			err = errors.Join(err, cluster.CheckHealthy(r.c.DB(i)))
		}
		if err == nil {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("%v after the last fault: %w", within, err)
		}
	}
}

// open starts the cluster, and waits until it is ready.
func (r *run) open() error {
	initialMembers := r.plan.members
	if r.plan.grows {
		initialMembers = 1
	}
	r.c = cluster.New(initialMembers)
	r.nemesis = newNemesis(r)
	r.c.Config, r.c.Edges = r.configure, r.nemesis.edges
	r.remotes = &remotes{r: r, servers: map[int]*grpc.Server{}}
	r.load = r.newLoad(callable{r.c})
	r.nemesis.network()
	for i := range initialMembers {
		if err := r.nemesis.start(i); err != nil {
			return fmt.Errorf("open member %d: %w", i, err)
		}
	}
	if r.plan.grows {
		if err := r.nemesis.grow(); err != nil {
			return err
		}
	}
	return r.c.Ready()
}

// disturb runs the clients and the nemesis for the configured length of time.
func (r *run) disturb() {
	ctx, cancel := context.WithTimeout(context.Background(), r.cfg.Length)
	defer cancel()
	r.load.Run(ctx, func() { r.nemesis.run(ctx) })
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
	if r.mayCrawl() {
		// A write may wait for another write's sync, and then need two syncs to begin a new file.
		cfg.WriteDeadline = max(raftlog.DefaultWriteDeadline, 3*r.plan.slowestSync()+time.Second/2)
	}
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

// checkElections fails the run if there were suspiciously many elections, because leaders should
// only change as a result of faults.
func (r *run) checkElections() {
	seconds := int((r.cfg.Length + time.Minute).Seconds())
	if n := r.cover.by[countElections]; n > seconds {
		r.fail("there were %d elections in %v", n, r.cfg.Length)
	}
}

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
