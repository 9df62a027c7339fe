//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
)

// wanted returns the duration set in REPLKV_CHAOS, and skips the test if the variable is not set.
func wanted(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv("REPLKV_CHAOS")
	if text == "" || testing.Short() {
		t.Skip("needs root and takes a minute or more: set REPLKV_CHAOS to a duration, such as 60s, and omit -short")
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	needRoot(t)
	return d
}

// takes fails the test if go test's -timeout leaves less time than d.
func takes(t *testing.T, d time.Duration) {
	t.Helper()
	if end, ok := t.Deadline(); ok && time.Until(end) < d {
		t.Fatalf("this takes %v, but go test's -timeout leaves %v: set it to twice REPLKV_CHAOS plus 20 minutes", d, time.Until(end).Round(time.Second))
	}
}

// chaosSeed returns REPLKV_CHAOS_SEED, or a new seed if it is not set. The seed determines the
// faults and the clients' operations. The outcome also depends on the machine.
func chaosSeed(t *testing.T) uint64 {
	seed := rand.Uint64N(1 << 32)
	if text := os.Getenv("REPLKV_CHAOS_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatal(err)
		}
	}
	fmt.Printf("chaos: %s with REPLKV_CHAOS_SEED=%d\n", t.Name(), seed)
	return seed
}

// TestChaos runs a number of rounds. Each has one kind of fault, sometimes combined with another
// fault, and the kinds take turns. After each round, the test checks that
//   - operations on single keys are linearizable, and transactions strictly serializable;
//   - no two clients hold the lock at the same time, and its tokens increase;
//   - watches deliver everything that was committed, exactly once and in order;
//   - no acknowledged write is lost, and no write that was "not done" took effect;
//   - all members serve requests again within 30 s after the last fault, and have the same data;
//   - members stop only for reasons that the faults explain, and their logs contain no alarms.
//
// In every fourth round, one fault lasts until the rules of package liveness have been checked.
func TestChaos(t *testing.T) {
	d := wanted(t)
	takes(t, d+2*time.Minute)
	seed := chaosSeed(t)
	long := d >= 10*time.Minute
	d -= min(d/3, 30*time.Second) // time reserved for the power tests
	l := newLab(t, 3, false)
	c := &chaos{lab: l, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), rows: map[string]*row{}, fault: 4 * time.Second}
	var addrs []string
	for _, n := range l.nodes {
		addrs = append(addrs, n.addr)
	}
	var err error
	if c.all, err = client.Dial(client.Config{Endpoints: addrs, Insecure: true, RequestTimeout: 3 * time.Second}); err != nil {
		t.Fatal(err)
	}
	defer c.all.Close()
	c.choose(t)
	defer func() { fmt.Print(c.table()) }()
	for c.end = time.Now().Add(d); time.Now().Before(c.end) && c.round(t); {
	}
	c.finish(t)
	if held := c.sum().held; held == 0 {
		t.Errorf("seed %d: no session held the lock in %d rounds", seed, c.rounds)
	}
	if long {
		c.covered(t)
	}
}

// covered fails the test if something that must happen in a long run did not happen.
func (c *chaos) covered(t *testing.T) {
	for _, k := range slices.Concat(c.possible, c.lasting) {
		if c.rows[k.name] == nil || c.rows[k.name].times == 0 {
			t.Errorf("there was no fault %q", k.name)
		}
		for _, class := range k.explains {
			if w := c.rows[k.name]; w != nil && w.ends[class] == 0 && !k.everybody {
				t.Errorf("no member stopped with reason %q because of the fault %q", class, k.name)
			}
		}
	}
	for _, m := range marks {
		if c.marked[m] == 0 {
			t.Errorf("no member logged %q", m)
		}
	}
}

// chaos is the state of a run of TestChaos.
type chaos struct {
	*lab
	seed  uint64
	rng   *rand.Rand
	all   *client.Client
	fault time.Duration // how long a round keeps causing faults
	end   time.Time     // no round begins later

	possible          []kind
	lasting           []kind // the possible ones among sieges
	turn, lastingTurn []kind // the kinds that have not had their turn yet
	rounds            int
	kept              []string
	rows              map[string]*row
	order             []string // the keys of rows, in the order in which they were added
	skipped           []string // kinds that were skipped, and the reason for each
}

// allowed reports whether the tests may use a kind of fault. Both variables hold names, separated by
// semicolons.
func allowed(kind string) bool {
	lists := func(variable string) bool { return slices.Contains(strings.Split(os.Getenv(variable), ";"), kind) }
	return (os.Getenv("REPLKV_CHAOS_KINDS") == "" || lists("REPLKV_CHAOS_KINDS")) && !lists("REPLKV_CHAOS_WITHOUT")
}

// choose selects the allowed kinds of faults that work on this machine.
func (c *chaos) choose(t *testing.T) {
	for _, k := range slices.Concat(kinds, sieges) {
		if !allowed(k.name) {
			continue
		}
		if k.possible != nil {
			if err := k.possible(c.nodes[0]); err != nil {
				c.skipped = append(c.skipped, fmt.Sprintf("SKIPPED: %s: %v", k.name, err))
				fmt.Println("chaos:", c.skipped[len(c.skipped)-1])
				continue
			}
		}
		if k.sick > 0 {
			c.lasting = append(c.lasting, k)
		} else {
			c.possible = append(c.possible, k)
		}
	}
	if len(c.possible)+len(c.lasting) == 0 {
		t.Fatal("there are no faults to test")
	}
}

// next returns the next kind of fault. All kinds take turns in random order.
func (c *chaos) next() kind {
	all, turn := c.possible, &c.turn
	if len(c.lasting) > 0 && (c.rounds%4 == 1 && time.Until(c.end) > siegeTime || len(all) == 0) {
		all, turn = c.lasting, &c.lastingTurn
	}
	if len(*turn) == 0 {
		next := slices.Clone(all)
		c.rng.Shuffle(len(next), func(i, j int) { next[i], next[j] = next[j], next[i] })
		*turn = next
	}
	k := (*turn)[0]
	*turn = (*turn)[1:]
	return k
}

// round runs a round with the next kind of fault. It returns true if the cluster has recovered, so
// that another round can begin.
func (c *chaos) round(t *testing.T) bool {
	k := c.next()
	c.rounds++
	r := &round{l: c.lab, prefix: fmt.Sprintf("r%d/", c.rounds), all: c.all}
	w := newRow(k.name)
	watching, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { w.watchTerms(watching, c.lab) })
	kept, healed := r.live(t, c.rng.Uint64(), func() {
		pauseFor(t.Context(), 500*ms)
		if k.sick > 0 {
			c.besiege(t, k, w)
		} else {
			c.faults(t, k, w)
		}
		if err := c.up(); err != nil {
			t.Error(err)
		}
		pauseFor(t.Context(), 500*ms)
	})
	stop()
	wg.Wait()
	c.kept = append(c.kept, kept...)
	c.readLogs()
	w.add(r)
	for _, n := range c.nodes {
		n.unexplain()
	}
	for _, v := range c.violations() {
		w.violations++
		t.Errorf("round %d, %s, seed %d: %s", c.rounds, k.name, c.seed, v)
	}
	t.Logf("round %d: %v", c.rounds, w)
	if c.rows[k.name] == nil {
		c.rows[k.name] = newRow(k.name)
		c.order = append(c.order, k.name)
	}
	c.rows[k.name].join(w)
	return healed
}

// faults causes faults of one kind, one after another. Sometimes, it also causes a fault of any
// kind on another member at the same time.
func (c *chaos) faults(t *testing.T, k kind, w *row) {
	for end := time.Now().Add(c.fault); time.Now().Before(end) && t.Context().Err() == nil; {
		victim := c.victim(t.Context())
		var wg sync.WaitGroup
		if !k.everybody && c.rng.IntN(3) == 0 {
			other, second := c.possible[c.rng.IntN(len(c.possible))], c.nodes[c.rng.IntN(len(c.nodes))]
			wait, seed := between(c.rng, 0, 500*ms), c.rng.Uint64()
			if second != victim && !other.everybody {
				w.seconds++
				wg.Go(func() {
					pauseFor(t.Context(), wait)
					c.one(t, other, second, rand.New(rand.NewPCG(seed, 0)))
				})
			}
		}
		if c.one(t, k, victim, rand.New(rand.NewPCG(c.rng.Uint64(), 0))) {
			w.times++
		}
		wg.Wait()
		calm := between(c.rng, 100*ms, 700*ms)
		if k.everybody {
			calm += 2 * electionTimeout // long enough for some writes to succeed between the faults
		}
		pauseFor(t.Context(), calm)
	}
}

// one causes a single fault, and ends it after a while.
func (c *chaos) one(t *testing.T, k kind, n *node, rng *rand.Rand) bool {
	victims := []*node{n}
	if k.everybody {
		victims = c.nodes
	}
	for _, v := range victims {
		v.explain(k.explains...) // until the end of the round, because the effects may be delayed
	}
	f := k.make(n, rng)
	err := f.begin()
	if err == nil {
		pauseFor(t.Context(), between(rng, k.from, k.to))
	}
	begun := err == nil
	if errors.Is(err, errDown) {
		err = nil
	}
	if err = errors.Join(err, f.end()); err != nil {
		t.Errorf("round %d: fault %s on %v: %v", c.rounds, k.name, n, err)
	}
	return begun
}

// victim returns the leader half of the time, and a random member otherwise.
func (c *chaos) victim(ctx context.Context) *node {
	if n := c.leader(ctx); n != nil && c.rng.IntN(2) == 0 {
		return n
	}
	return c.nodes[c.rng.IntN(len(c.nodes))]
}

// finish restarts all members, and checks the keys that were kept from earlier rounds.
func (c *chaos) finish(t *testing.T) {
	for _, n := range c.nodes {
		if err := n.kill(); err != nil {
			t.Error(err)
		}
	}
	if err := c.up(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if c.waitReady(t, 30*time.Second) {
		there := map[string]bool{}
		for item, err := range c.all.Scan(ctx, kv.Prefix("keep/"), kv.KeysOnly()) {
			if err != nil {
				c.violation("the final scan: %v", err)
				break
			}
			there[item.Key] = true
		}
		for _, key := range c.kept {
			if !there[key] {
				c.violation("%s was acknowledged, but is lost", key)
			}
		}
		rev, err := c.all.Revision(ctx)
		if err != nil {
			c.violation("%v", err)
		}
		c.equal(ctx, rev)
		t.Logf("%d keys from %d rounds still exist after all members were restarted", len(c.kept), c.rounds)
	}
	c.readLogs()
	for _, v := range c.violations() {
		t.Errorf("at the end, seed %d: %s", c.seed, v)
	}
}
