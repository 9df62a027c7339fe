package shape

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/bench/system"
)

// run is a shape that is running. Its first error cancels ctx, after which its methods do nothing.
// So a shape only has to check for errors where it would otherwise wait.
type run struct {
	options
	ctx   context.Context
	fail  context.CancelCauseFunc
	label string
	out   io.Writer
	data  *load.Data

	open    Open
	peers   []*system.Peer
	cluster Cluster
	stores  []Store
	leader  Store

	background sync.WaitGroup // goroutines that end with ctx
	profiles   int
	refused    error // the operations of a measurement have failed; the run continues
}

// check ends the run if there is an error, and reports whether the run continues.
func (r *run) check(err error) bool {
	if err != nil {
		r.fail(err)
	}
	return r.ctx.Err() == nil
}

// sleep waits, and reports whether the run continues.
func (r *run) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
	return r.ctx.Err() == nil
}

// start starts a new cluster.
func (r *run) start() bool {
	var err error
	r.data = load.NewData(0, r.value)
	r.peers, err = system.NewPeers(r.dir, r.members)
	for i := 0; i < len(r.peers) && err == nil && r.rtt > 0; i++ {
		r.peers[i].Addr, err = system.Delay(r.ctx, "127.0.0.1:0", r.peers[i].Addr, r.rtt)
	}
	return r.check(err) && r.reopen()
}

func (r *run) reopen() bool {
	c, err := r.open(r.peers)
	if err == nil {
		r.cluster, r.stores = c, c.Stores()
		r.leader = r.stores[0]
	}
	return r.check(err)
}

func (r *run) close() error {
	c := r.cluster
	if c == nil {
		return nil
	}
	r.cluster = nil
	return c.Close()
}

// restart restarts all members, and reports how long they take to open.
func (r *run) restart() bool {
	if !r.check(r.close()) {
		return false
	}
	debug.FreeOSMemory()
	r.report("restart", r.timed(1, func() { r.reopen() }))
	return r.ctx.Err() == nil
}

// selected returns the operations that -ops selects among known, or all of them.
func (r *run) selected(known ...string) []string {
	return r.choose(cmp.Or(r.ops, strings.Join(known, ",")), known...)
}

// crowd is a number of callers, which are distributed over some members.
type crowd struct {
	label   string
	callers int
	stores  []Store
}

// at returns the member of a caller.
func (c crowd) at(caller int) Store { return c.stores[caller%len(c.stores)] }

// crowds returns each combination of -on and -callers.
func (r *run) crowds() (out []crowd) {
	places := map[string][]Store{"leader": r.stores[:1], "follower": r.stores[len(r.stores)-1:], "all": r.stores}
	for _, place := range r.choose(r.on, "leader", "follower", "all") {
		for word := range strings.SplitSeq(r.callers, ",") {
			n, err := strconv.ParseUint(word, 10, 20)
			if r.check(err) {
				out = append(out, crowd{fmt.Sprintf("on=%s callers=%d", place, n), int(n), places[place]})
			}
		}
	}
	return out
}

// choose splits a list, which may contain only the known words.
func (r *run) choose(list string, known ...string) []string {
	words := strings.Split(list, ",")
	for _, w := range words {
		if !slices.Contains(known, w) {
			r.fail(fmt.Errorf("%q is not one of %v", w, known))
			return nil
		}
	}
	return words
}

// each calls op for 0 to n-1.
func (r *run) each(callers, n int, op func(ctx context.Context, i int, rng *rand.Rand) error) {
	r.check(load.Each(r.ctx, callers, n, op))
}

// fill sets n keys in transactions, and waits until all members have them.
func (r *run) fill(n int, key func(int) string) { r.write(n, key, r.data.Value) }

// remove deletes n keys in the same way.
func (r *run) remove(n int, key func(int) string) {
	r.write(n, key, func(*rand.Rand) []byte { return nil })
}

func (r *run) write(n int, key func(int) string, value func(*rand.Rand) []byte) {
	step := max(1, min(125, 200_000/r.value)) // etcd allows 128 operations
	r.each(16, (n+step-1)/step, func(ctx context.Context, part int, rng *rand.Rand) error {
		var keys []string
		var values [][]byte
		for i := part * step; i < min(n, (part+1)*step); i++ {
			keys, values = append(keys, key(i)), append(values, value(rng))
		}
		return r.leader.Write(ctx, keys, values)
	})
	for _, s := range r.stores {
		_, err := s.Revision(r.ctx)
		r.check(err)
	}
}

func (r *run) revision() int64 {
	rev, err := r.leader.Revision(r.ctx)
	r.check(err)
	return rev
}

// uuid returns key number i, which looks like "k/" and a random UUID.
func uuid(i int) string {
	r := rand.NewPCG(uint64(i), 1)
	h := hex.EncodeToString(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.Uint64()), r.Uint64()))
	return "k/" + h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// set writes a random value to key number i.
func (r *run) set(ctx context.Context, s Store, i int, rng *rand.Rand) error {
	return s.Set(ctx, uuid(i), r.data.Value(rng))
}

// get reads key number i, which must have been written.
func (r *run) get(ctx context.Context, s Store, i int) error {
	value, err := s.Get(ctx, uuid(i))
	if err == nil && len(value) != r.value {
		err = fmt.Errorf("key %d has %d bytes, want %d", i, len(value), r.value)
	}
	return err
}
