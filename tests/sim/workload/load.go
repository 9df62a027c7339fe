// Package workload makes requests to a cluster while it suffers faults, records them, and checks
// the answers. The simulation and the chaos tests both use it.
package workload

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

// A Cluster is the members that the clients call.
type Cluster interface {
	// Len returns the number of members, including those that are down or have been removed.
	Len() int
	// Member returns a store that uses only member i, or nil if that member has never been started.
	Member(i int) (s concurrency.Store, id string)
	// Leader returns a member that takes itself for the leader.
	Leader() (i int, ok bool)
	// Up returns the members that run. It is only called while there is no fault.
	Up() []int
}

// Config describes a load.
type Config struct {
	Cluster Cluster
	// Dial, if set, returns a client that uses all members. Half of the callers then get one.
	Dial  func() (concurrency.Store, error)
	Names []string // see Names and Layers
	Seed  uint64

	// Start is the revision at which the load begins. The stores must have no keys then.
	Start replkv.Revision
	// Shared means that the stores show only a part of the keys, so that others may create
	// revisions, too.
	Shared bool
	// Compacts means that the history is compacted. It needs the workload "watch", and members in
	// this process.
	Compacts bool
	// Excused lists further errors that the faults may cause.
	Excused []error

	ElectionTimeout time.Duration
	Delay           time.Duration // the network's longest delay; some deadlines are about that short
	Pause           time.Duration // the longest pause between a caller's operations

	Fail    func(format string, args ...any) // reports a violation
	Count   func(event string, n int)
	Picture string // the file for a drawing of a history that is not linearizable
}

// These are the events for Config.Count.
const (
	CountOps        = "operations"
	CountDone       = "operations done"
	CountNotDone    = "operations not done"
	CountUnknown    = "operations of unknown outcome"
	CountUnknownIf  = "conditional writes of unknown outcome"
	CountUnknownOn  = "unknown writes that were done"
	CountConflicts  = "conditions that did not hold"
	CountHistories  = "histories"
	CountUndecided  = "histories undecided"
	CountRevisions  = "revisions"
	CountUnseen     = "revisions that no watch received"
	CountDropped    = "answers dropped"
	CountCompacted  = "watches that met a compaction"
	CountLocks      = "locks held"
	CountTold       = "holders told of their loss"
	CountMirrors    = "mirrors that caught up"
	CountJobs       = "jobs finished"
	CountSessions   = "sessions lost"
	CountExpired    = "leases expired"
	CountKept       = "leases kept alive"
	CountLeaseCalls = "successful lease calls"
)

// Each purpose has its own stream of random numbers. The caller of New may use the others.
const (
	streamLeases  = 3
	streamClients = 1000
)

// workload is one kind of work that clients do, together with its checks.
type workload interface {
	// begin prepares the workload on a healthy cluster.
	begin(ctx context.Context, r *Load) error
	// clients returns functions that run concurrently until their ctx is done.
	clients(r *Load) []func(ctx context.Context)
	// settle checks the cluster after all faults have ended, while no client is running.
	settle(ctx context.Context, r *Load)
	// check examines what was recorded.
	check(r *Load)
}

// workloads contains the workloads by name.
var workloads = map[string]func() workload{
	"append":   func() workload { return appends{} },
	"bank":     func() workload { return &bank{} },
	"lease":    func() workload { return &leases{} },
	"margin":   func() workload { return &margins{} },
	"mirror":   func() workload { return &mirrors{} },
	"queue":    func() workload { return &jobs{} },
	"lock":     func() workload { return &locks{} },
	"register": func() workload { return registers{} },
	"set":      func() workload { return sets{} },
	"watch":    func() workload { return &watches{} },
}

// Names returns the names of all workloads apart from the Layers, sorted.
func Names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(workloads)), func(name string) bool { return slices.Contains(Layers(), name) })
}

// A Load is the callers of some workloads, and what they have recorded. Call Begin, Run,
// WriteEverywhere, Settle, ReadPast and Check, in this order.
type Load struct {
	cfg     Config
	began   time.Time
	work    []workload
	hist    *history
	clients int
	past    *past // nil if we do not know what was committed

	leaseCalls   atomic.Int64 // successful ones, which are not in hist
	acknowledged int          // calls that succeeded during Run
}

// New returns a load that has not begun.
func New(cfg Config) *Load {
	r := &Load{cfg: cfg, began: time.Now(), hist: &history{}}
	for _, name := range cfg.Names {
		r.work = append(r.work, workloads[name]())
	}
	return r
}

func (r *Load) fail(format string, args ...any) { r.cfg.Fail(format, args...) }
func (r *Load) count(event string)              { r.cfg.Count(event, 1) }
func (r *Load) random(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(r.cfg.Seed, stream)) }

func (r *Load) firstUp() concurrency.Store {
	s, _ := r.cfg.Cluster.Member(r.cfg.Cluster.Up()[0])
	return s
}

// Begin prepares the workloads on a healthy cluster. Unless it fails, the caller must call Settle
// or Abandon later.
func (r *Load) Begin(ctx context.Context) error {
	for _, w := range r.work {
		if err := w.begin(ctx, r); err != nil {
			return fmt.Errorf("begin: %w", err)
		}
	}
	return nil
}

// Run starts the callers, and calls faults. It returns when faults has returned, and ctx has ended
// the callers.
func (r *Load) Run(ctx context.Context, faults func()) {
	before := r.hist.known()
	var wg sync.WaitGroup
	for _, w := range r.work {
		for _, client := range w.clients(r) {
			wg.Go(func() { client(ctx) })
		}
	}
	faults()
	wg.Wait()
	r.acknowledged = r.hist.known() - before + int(r.leaseCalls.Load())
}

// maxPause is how many election timeouts writes may pause for while the members replace a
// leader (docs/performance.md).
const maxPause = 20

// WriteEverywhere checks that every member accepts a write while there is no fault. The members may
// still be replacing a leader that the last fault has slowed down, so all writes together get the
// time for that.
func (r *Load) WriteEverywhere(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxPause*r.cfg.ElectionTimeout)
	defer cancel()
	for _, i := range r.cfg.Cluster.Up() {
		db, id := r.cfg.Cluster.Member(i)
		key := fmt.Sprintf("last/%d", i)
		op := &Op{Kind: "last write", Member: id, Key: key, Puts: map[string]string{key: ""}}
		if err := r.note(op, func() (err error) {
			op.Revision, err = db.Set(ctx, key, nil)
			return err
		}); err != nil {
			r.fail("a write failed although all faults had ended: %v", op)
		}
	}
}

// Settle waits for leases, locks and watches to end, after the cluster has recovered from all
// faults.
func (r *Load) Settle(ctx context.Context) {
	for _, w := range r.work {
		w.settle(ctx, r)
	}
}

// Abandon ends the watches, if the cluster has not recovered.
func (r *Load) Abandon() {
	for _, w := range r.work {
		if w, ok := w.(*watches); ok {
			w.enough()
			w.wg.Wait()
		}
	}
}

// minLoad is the minimum number of operations that must be acknowledged during the faults. With
// fewer, the run proves nothing. Each client makes one call before the first fault, but it may time
// out before the response arrives. A run whose clients mostly sleep while they hold a lease may
// have fewer than ten.
const minLoad = 3

// Check examines what was recorded. It takes real time, so call it outside of a synctest bubble.
func (r *Load) Check() {
	for _, o := range r.hist.ops {
		r.cfg.Count(CountOps, 1)
		switch o.Outcome {
		case replkv.OutcomeDone:
			r.count(CountDone)
			if o.dropped() {
				r.count(CountDropped)
			}
		case replkv.OutcomeNotDone:
			r.count(CountNotDone)
		default:
			r.count(CountUnknown)
			if o.Conditional {
				r.count(CountUnknownIf)
			}
		}
	}
	if r.past != nil {
		r.past.checkVersions(r)
		r.checkPast()
	} else {
		r.fail("nothing is known about what was committed")
	}
	for _, w := range r.work {
		w.check(r)
	}
	if r.acknowledged < minLoad {
		r.fail("%d calls were acknowledged during the faults, want at least %d", r.acknowledged, minLoad)
	}
}

// WriteHistory writes a line for each operation, with times that count from New, and returns their
// number.
func (r *Load) WriteHistory(w io.Writer) int {
	for _, o := range r.hist.ops {
		fmt.Fprintf(w, "%9.3fs to %9.3fs %v\n", o.Began.Sub(r.began).Seconds(), o.Ended.Sub(r.began).Seconds(), o)
	}
	return len(r.hist.ops)
}
