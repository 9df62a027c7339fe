//go:build linux

package chaos

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestFaultsAct checks that faults have an effect: some must slow down writes, and others must stop
// members. Otherwise, a run without violations would prove nothing.
func TestFaultsAct(t *testing.T) {
	if d := wanted(t); d < 5*time.Minute {
		t.Skip("only checked in runs of 5m or more")
	}
	l := newLab(t, 3, false)
	set := func(bytes int) time.Duration {
		began := time.Now()
		if _, err := l.nodes[0].kv.Set(t.Context(), "k", make([]byte, bytes)); err != nil {
			return time.Minute // longer than any atLeast
		}
		return time.Since(began)
	}
	everywhere := func(of func(*node) fault) several {
		var all several
		for _, n := range l.nodes {
			all = append(all, of(n))
		}
		return all
	}
	set(1) // opens the connections
	for _, c := range []struct {
		name     string // the kind of fault; a colon starts the variant, if any
		possible func(*node) error
		of       func(*node) fault
		bytes    int
		atLeast  time.Duration
	}{
		{"delay", canDelay, func(n *node) fault { return &delayed{n: n, base: 60 * ms} }, 1, 120 * ms},
		{"delay: of clients, too", canDelay, func(n *node) fault { return &delayed{n: n, base: 60 * ms, clients: true} }, 1, 180 * ms},
		{"bandwidth", canShape, func(n *node) fault { return shaped{n, 400} }, 50_000, 1000 * ms},
		{"slow disk", canThrottle, func(n *node) fault { return &throttled{n: n, iops: 5} }, 1, 150 * ms},
		{"slow fsync", canTrace, func(n *node) fault { return &traced{n: n, inject: "delay_enter=300000"} }, 1, 300 * ms},
		{"loss: of all", canFilter, func(n *node) fault { return newFilter(n, "numgen random mod 100 < 99 drop", accept) }, 1, 2900 * ms},
		{"cut, both ways", canFilter, func(n *node) fault { return bothWays(n, nil) }, 1, 2900 * ms},
	} {
		kind, _, _ := strings.Cut(c.name, ":")
		if !allowed(kind) {
			continue
		}
		if err := c.possible(l.nodes[0]); err != nil {
			fmt.Printf("chaos: SKIPPED: %s: %v\n", c.name, err)
			continue
		}
		before := time.Minute
		for end := time.Now().Add(10 * time.Second); before > c.atLeast && time.Now().Before(end); {
			before = set(c.bytes) // the previous fault may still have an effect
		}
		f := everywhere(c.of)
		if err := f.begin(); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		var during time.Duration
		for range 3 { // the first write may still be affected by earlier ones
			during = max(during, set(c.bytes))
		}
		if err := f.end(); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		l.waitReady(t, 20*time.Second)
		t.Logf("%s: a Set of %d bytes took %v, then %v", c.name, c.bytes, before, during)
		if during < c.atLeast || before > c.atLeast {
			t.Errorf("%s: a Set took %v without the fault and %v with it, want at least %v with it", c.name, before, during, c.atLeast)
		}
	}
	l.ends(t, "full disk", full{l.nodes[1]}, endFull)
	l.ends(t, "failing fsync", &traced{n: l.nodes[2], inject: "error=EIO:when=1+", broken: true}, endIO)
	for _, v := range l.violations() {
		t.Error(v)
	}
}

// ends checks that a fault makes its member stop, and that the member reports the expected reason.
func (l *lab) ends(t *testing.T, name string, f fault, class string) {
	var n *node
	switch f := f.(type) {
	case full:
		n = f.n
	case *traced:
		n = f.n
	}
	n.explain(class)
	defer n.unexplain()
	if err := f.begin(); err != nil {
		t.Errorf("%s: %v", name, err)
	}
	began := time.Now()
	err := eventually(10*time.Second, func() error {
		if n.running() == 0 {
			return nil
		}
		l.nodes[0].kv.Set(t.Context(), "k", make([]byte, 100_000)) // makes the member write to its disk
		return fmt.Errorf("%v did not stop", n)
	})
	t.Logf("%s: %v after %v", name, n.lastWords(), time.Since(began))
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
	if err := f.end(); err != nil {
		t.Errorf("%s: %v", name, err)
	}
	l.waitReady(t, 20*time.Second)
}
