package traffic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// Beside traffic, an operation may take slowdown times as long as at rest. The allowance is for the
// steps that it does not take at rest, such as catching up with marks, and for the order in which
// goroutines happen to run.
const (
	slowdown  = 6
	allowance = 100 * roundTrip
)

// settings is what a seed decides for all operations.
type settings struct {
	seed     uint64
	members  int
	operator int  // the member that runs the operation; member 0 leads
	remote   bool // the operation goes through package client
	records  int
	inserts  int // a second, with ascending keys; half as many again follow the pattern
	pattern  pattern
	hot      int  // how many records are written all the time
	compacts bool // the history is removed during the operations that need none
}

func settingsOf(seed uint64) settings {
	random := rand.New(rand.NewPCG(seed, 0))
	members := []int{1, 3}[seed%2]
	return settings{seed: seed, members: members, operator: random.IntN(members), remote: random.IntN(3) == 0,
		records: 260 + random.IntN(100), inserts: 200 + random.IntN(200), pattern: patterns[random.IntN(len(patterns))],
		hot: 1 + random.IntN(3), compacts: random.IntN(3) == 0}
}

func TestSmallSeeds(t *testing.T) {
	for _, set := range []settings{
		{seed: 1, members: 3, operator: 1, records: 80, inserts: 200, pattern: tenants, hot: 1},
		{seed: 2, members: 1, remote: true, records: 80, inserts: 200, pattern: descending, hot: 2, compacts: true},
	} {
		runAll(t, set)
	}
}

func TestSeeds(t *testing.T) {
	sweep.Heavy(t)
	first, n := sweep.Seed()+3, sweep.Size[uint64](1, 10)
	if fresh, ok := number(t, "REPLKV_TRAFFIC_SEEDS"); ok {
		first, n = rand.Uint64N(1<<32), fresh
	}
	if seed, ok := number(t, "REPLKV_TRAFFIC_SEED"); ok {
		first, n = seed, 1
	}
	for i := range n {
		runAll(t, settingsOf(first+i))
	}
}

func number(t *testing.T, variable string) (n uint64, set bool) {
	text := os.Getenv(variable)
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil && text != "" {
		t.Fatalf("%s must be an unsigned integer: %v", variable, err)
	}
	return n, text != ""
}

func runAll(t *testing.T, set settings) {
	t.Run(fmt.Sprint("seed", set.seed), func(t *testing.T) {
		t.Logf("%+v", set)
		for _, story := range stories {
			t.Run(story.name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { story.run(t, set) }) })
		}
		t.Run("lookups", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { lookUpAfterDeploy(t, set) }) })
	})
}

// A story is a series of operations on the same data.
type story struct {
	name       string
	indexed    bool // the application writes through an IndexedTable
	before     []index
	declared   [2][]index // by two releases of the application, which both write
	jobs       bool       // the queue has a backlog, and most inserts go there
	refuses    bool       // a unique index refuses the release that does not declare it, as documented
	resets     bool       // the operation deletes the key that holds a new record's lease, which refuses that Set
	writers    []writer
	operations []operation
}

// A writer adds a stream to the traffic that all stories have.
type writer func(*scene) stream

type operation struct {
	name    string // lists the functions and commands that it stands for
	history bool   // it reads one revision, so it is documented to fail after a compaction
	prepare func(*scene)
	run     func(context.Context, *scene) error
	check   func(*scene) // runs when the traffic has stopped
}

func (y story) run(t *testing.T, set settings) {
	c := newCluster(t, set.members)
	quiet, busy := newScene(t, c, set, y, "quiet/"), newScene(t, c, set, y, "busy/")
	for _, op := range y.operations {
		atRest := op.measure(quiet, time.Minute, func() (stop func()) { return func() {} })
		limit := slowdown*atRest + allowance
		took := op.measure(busy, limit, busy.startTraffic)
		t.Logf("%s: %v at rest, %v beside traffic, %d%% of its limit", op.name, atRest, took.Round(time.Millisecond), 100*took/limit)
	}
}

func (op operation) measure(s *scene, limit time.Duration, start func() (stop func())) time.Duration {
	if op.prepare != nil {
		op.prepare(s)
	}
	s.began = value(s.leader.Revision(s.Context()))(s)
	s.compacting = s.compacts && !op.history
	stop := start()
	defer stop()
	ctx, cancel := context.WithTimeout(s.Context(), limit)
	defer cancel()
	began := time.Now()
	err := op.run(ctx, s)
	took := time.Since(began)
	stop()
	if err != nil {
		s.Fatalf("%s in %s, after %v of %v: %v", op.name, s.prefix, took, limit, err)
	}
	if op.check != nil {
		op.check(s)
	}
	return took
}
