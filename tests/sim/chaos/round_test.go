//go:build linux

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/tests/sim/workload"
)

// round runs operations on its own keys for a few seconds while faults occur, and then checks the
// results.
type round struct {
	l      *lab
	prefix string         // prefix of the round's keys
	all    *client.Client // has all members as endpoints
	tally
	histories, undecided int
	held                 int // how often the lock was held
}

// anyKV returns a client that uses either all members or a single one. The latter also tests how
// members respond while they are cut off.
func (r *round) anyKV(rng *rand.Rand) kv.KV {
	if i := rng.IntN(2 * len(r.l.nodes)); i < len(r.l.nodes) {
		return r.l.nodes[i].kv
	}
	return r.all
}

func pauseFor(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// live runs the workloads until faults has returned and the members have recovered, and then checks
// the results. It returns the acknowledged keys that are kept after the round, and whether all
// members serve requests again.
func (r *round) live(t *testing.T, seed uint64, faults func()) (kept []string, healed bool) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	load, err := r.begin(ctx, seed)
	if err != nil {
		r.l.violation("at the beginning of a round: %v", err)
		return nil, false
	}
	defer load.Abandon()
	seq := newSequences(r)
	r.tally.begin()
	var wg sync.WaitGroup
	for worker := range 3 {
		wg.Go(func() { seq.work(ctx, rand.New(rand.NewPCG(seed, uint64(100+worker))), worker) })
	}
	load.Run(ctx, func() {
		faults()
		healed = r.l.waitReady(t, 30*time.Second)
		pauseFor(ctx, 200*ms)
		stop()
	})
	wg.Wait()
	r.tally.end()
	if !healed {
		return nil, false
	}

	checking, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	load.Settle(checking)
	if err := load.ReadPast(checking); err != nil {
		r.l.violation("could not read the history: %v", err)
		return nil, false
	}
	load.Check()
	seq.check(checking)
	r.l.equal(checking, load.Final())
	for _, prefix := range []string{r.prefix, "seq/" + r.prefix} {
		if _, err := r.all.DeleteRange(checking, kv.Prefix(prefix)); err != nil {
			r.l.violation("could not delete the keys of a round: %v", err)
		}
	}
	return seq.kept(), true
}

// begin prepares the simulation's workloads on the round's keys. It leaves out leases, which outlast a round.
func (r *round) begin(ctx context.Context, seed uint64) (*workload.Load, error) {
	start, err := r.all.Revision(ctx)
	if err != nil {
		return nil, err
	}
	load := workload.New(workload.Config{Cluster: r, Dial: func() (concurrency.Store, error) { return r.part(r.all), nil },
		Names: []string{"append", "bank", "lock", "register", "set", "watch"}, Seed: seed, Start: start, Shared: true,
		Excused:         []error{kv.ErrClosed, kv.ErrQuota, kv.ErrCorrupt},
		ElectionTimeout: electionTimeout, Delay: 20 * ms, Pause: 50 * ms, Fail: r.l.violation, Count: r.count,
		Picture: filepath.Join(os.TempDir(), fmt.Sprintf("chaos-%d.html", seed))})
	return load, load.Begin(ctx)
}

// part returns the round's keys of a store.
func (r *round) part(c *client.Client) concurrency.Store {
	return struct {
		kv.KV
		kv.Lessor
	}{kv.Sub(c, r.prefix), c}
}

// Len, Member, Leader and Up implement workload.Cluster.
func (r *round) Len() int { return len(r.l.nodes) }

func (r *round) Member(i int) (concurrency.Store, string) {
	return r.part(r.l.nodes[i].kv), fmt.Sprint(r.l.nodes[i])
}

// Leader does not ask, because that would hold up the caller while a member is cut off.
func (r *round) Leader() (int, bool) { return 0, false }

func (r *round) Up() (all []int) {
	for i := range r.l.nodes {
		all = append(all, i)
	}
	return all
}

// count adds the workloads' events to the summary.
func (r *round) count(event string, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch event {
	case workload.CountDone:
		r.acked += int64(n)
	case workload.CountUnknown:
		r.unknown += int64(n)
	case workload.CountNotDone:
		r.failed += int64(n)
	case workload.CountHistories:
		r.histories += n
	case workload.CountUndecided:
		r.undecided += n
	case workload.CountLocks:
		r.held += n
	}
}

// equal scans each member's data at the same revision, and compares the results.
func (l *lab) equal(ctx context.Context, rev kv.Revision) {
	var first string
	for _, n := range l.nodes {
		var b strings.Builder
		var err error
		for item, e := range n.kv.Scan(ctx, kv.All(), kv.AtLeast(rev), kv.AtRevision(rev)) { // waits for the revision, and then reads only this member's state
			if err = e; err != nil {
				break
			}
			fmt.Fprintf(&b, "%q %q %d %d %d %d\n", item.Key, item.Value, item.CreateRevision, item.ModRevision, item.Version, item.Lease)
		}
		switch {
		case err != nil:
			l.violation("scan of %v at %d: %v", n, rev, err)
		case n == l.nodes[0]:
			first = b.String()
		case b.String() != first:
			l.violation("%v and member 1 have different data at revision %d:\n%s", n, rev, difference(first, b.String()))
		}
	}
}

// difference returns the first line that differs between two texts.
func difference(a, b string) string {
	as, bs := strings.Split(a, "\n"), strings.Split(b, "\n")
	for i := range min(len(as), len(bs)) {
		if as[i] != bs[i] {
			return as[i] + "\n" + bs[i]
		}
	}
	return fmt.Sprintf("%d lines instead of %d", len(as), len(bs))
}
