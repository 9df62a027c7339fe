package expiry

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

const (
	members = 3
	latency = time.Millisecond // between members, so that a crash can fall between two entries
)

// TestOneUpgrade is the quick tier's sample.
func TestOneUpgrade(t *testing.T) { play(t, 2, command.Format4) }

func TestSeeds(t *testing.T) {
	sweep.Heavy(t)
	first, count := 1+sweep.Seed(), sweep.Size[uint64](3, 60)
	if chosen := os.Getenv("REPLKV_EXPIRY_SEEDS"); chosen != "" {
		if _, err := fmt.Sscanf(chosen, "%d:%d", &first, &count); err != nil {
			t.Fatalf("REPLKV_EXPIRY_SEEDS must be first:count: %v", err)
		}
	}
	for seed := first; seed < first+count; seed++ {
		for _, from := range []replkv.Format{2 + replkv.Format(seed%2), 4, 5, command.NewestFormat} {
			t.Run(fmt.Sprintf("seed %d, from format %d", seed, from), func(t *testing.T) {
				t.Parallel()
				play(t, seed, from)
			})
		}
	}
}

type step struct {
	name  string
	times int // in each half of a run
	do    func(*run)
}

var steps = []step{
	{"Set", 25, (*run).set},
	{"Add", 6, (*run).add},
	{"Txn", 8, (*run).txn},
	{"share a lease", 6, (*run).share},
	{"Delete", 3, (*run).deleteKey},
	{"DeleteRange", 1, (*run).deleteRange},
	{"set a record", 7, (*run).setRecord},
	{"delete a record", 1, (*run).deleteRecord},
	{"Grant", 4, (*run).grant},
	{"KeepAliveOnce", 14, onAnyLease((*run).keepAlive)},
	{"TimeToLive", 8, onAnyLease((*run).describe)},
	{"Revoke", 3, onAnyLease((*run).revoke)},
	{"wait", 12, func(r *run) { r.pass(time.Duration(r.rng.Int64N(int64(6*time.Second))), 0) }},
	{"crash the leader", 1, (*run).crashLeader},
	{"stop the leader", 1, (*run).stopLeader},
	{"crash all", 1, (*run).crashAll},
	{"install a snapshot", 1, (*run).installSnapshot},
	{"restore", 1, (*run).restore},
}

// run is one cluster's way through the steps of a seed.
type run struct {
	model
	t   *testing.T
	ctx context.Context
	rng *rand.Rand // no draw depends on the store's answers, so each format gets the same calls

	c       *cluster.Cluster
	format  replkv.Format // the one to which starting members raise the cluster
	through int           // the member that gets the calls

	seen      replkv.Revision // the model has the events up to here
	lastGrant *lease
	expiries  int
	notes     []string
}

func play(t *testing.T, seed uint64, from replkv.Format) {
	synctest.Test(t, func(t *testing.T) {
		r := &run{t: t, ctx: t.Context(), rng: rand.New(rand.NewPCG(seed, 0)), format: from}
		r.model = model{map[string]item{}, map[*lease]bool{}, map[replkv.LeaseID]*lease{}, map[string]replkv.LeaseID{}}
		r.newCluster()
		defer r.close()
		r.check(r.c.Start())
		r.seen = r.db().Status().Revision
		r.check(r.table().Build(r.ctx))

		switch {
		case from >= command.Format5:
			r.playHalf()
			r.do("roll out", (*run).rollOut)
		case seed%4 < 2:
			r.writeOldData()
			r.do("upgrade", (*run).upgrade)
		default:
			r.writeOldData()
			r.do("upgrade and crash", (*run).upgradeAndCrash)
		}
		r.playHalf()

		r.do("let the keys expire", func(r *run) { r.pass(91*time.Second, 0) })
		r.compareItems()
		for problem, err := range r.table().Verify(r.ctx) {
			t.Errorf("the index is wrong: %+v, %v", problem, err)
		}
		r.check(r.c.CheckEqual())
		if r.expiries == 0 {
			t.Error("no key has expired")
		}
	})
}

func (r *run) playHalf() {
	var all []step
	for _, s := range steps {
		all = append(all, slices.Repeat([]step{s}, s.times)...)
	}
	for _, i := range r.rng.Perm(len(all)) {
		r.do(all[i].name, all[i].do)
	}
}

// writeOldData makes only writes, which take less than the shortest TTL together. A member that is
// kept below format 5 ends no leases, and answers no calls about them.
func (r *run) writeOldData() {
	for range 40 {
		pick(r, (*run).set, (*run).set, (*run).add, (*run).txn, (*run).setRecord, (*run).grant)(r)
	}
}

func (r *run) do(name string, do func(*run)) {
	r.through = r.rng.IntN(members)
	r.note("%s, through member %d in format %d", name, r.through, r.format)
	do(r)
	r.pass(0, callTime)
	if s := r.db().Status(); s.Format != r.format || s.Leases != len(r.leases) {
		r.t.Fatalf("the member has format %d and %d leases, want %d and %d", s.Format, s.Leases, r.format, len(r.leases))
	}
}

func (r *run) newCluster() {
	r.c = cluster.New(members)
	r.c.Config = func(_ int, cfg *replkv.Config) {
		cfg.ElectionTimeout = 2 * time.Second
		cfg.TrailingLogBytes = 1
	}
	r.c.Edges = func(_ int, e *hook.Edges) {
		e.ServedFormat = r.format
		e.TrailingLogs = 4
	}
	for i := range members {
		r.c.Delay(i, (i+1)%members, latency)
		r.c.Delay((i+1)%members, i, latency)
	}
}

func (r *run) startAll() {
	for i, m := range r.c.Members {
		if m.Down {
			r.check(r.c.Open(i))
		}
	}
	r.check(r.c.Ready())
}

func (r *run) close() {
	if r.t.Failed() {
		r.note("failed")
		r.t.Log("the steps were:\n" + strings.Join(r.notes, "\n"))
	}
	r.check(r.c.Close())
}

func (r *run) db() *replkv.DB { return r.c.DB(r.through) }

func (r *run) leader() (i int) {
	r.await("a leader", func() (ok bool) {
		i, ok = r.c.LeaderNow()
		return ok
	})
	return i
}

func (r *run) await(what string, ok func() bool) {
	r.t.Helper()
	if err := r.c.Await(r.c.Timeout(), ok); err != nil {
		r.t.Fatalf("wait for %s: %v", what, err)
	}
}

func (r *run) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *run) note(format string, args ...any) {
	r.notes = append(r.notes, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}
