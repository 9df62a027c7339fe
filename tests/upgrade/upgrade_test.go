package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/cluster"
)

// operator runs commands against a cluster.
type operator struct {
	t         *testing.T
	endpoints []string
}

func (o *operator) try(r release, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(o.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.replkv, args...)
	cmd.Env = append(os.Environ(), "REPLKV_ENDPOINTS="+strings.Join(o.endpoints, ","))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// until repeats a command until it succeeds and prints text.
func (o *operator) until(text string, r release, args ...string) {
	o.t.Helper()
	var out string
	var err error
	if cluster.Poll(patience, func() bool { out, err = o.try(r, args...); return err == nil && strings.Contains(out, text) }) != nil {
		o.t.Fatalf("replkv %q: %v, want %q in:\n%s", args, err, text, out)
	}
}

// refused runs a command that must fail and print text.
func (o *operator) refused(text string, r release, args ...string) {
	o.t.Helper()
	if out, err := o.try(r, args...); err == nil || !strings.Contains(out, text) {
		o.t.Fatalf("replkv %q: %v, want a failure with %q in:\n%s", args, err, text, out)
	}
}

func TestRollingUpgrade(t *testing.T) {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to build and run the previous release")
	}
	old, next := build(t, checkOutPrevious(t)), build(t, "../..")
	op := &operator{t: t}
	var members []*member
	for i, id := range []string{"a", "b", "c"} {
		// Each member has its own host, so that no other test takes its port while it restarts.
		m := &member{t: t, id: id, addr: fmt.Sprintf("127.0.39.%d:0", i+1), dir: filepath.Join(t.TempDir(), id), join: strings.Join(op.endpoints, ",")}
		m.start(old)
		members, op.endpoints = append(members, m), append(op.endpoints, m.addr)
	}
	a, b, c := members[0], members[1], members[2]
	const healthy = "HEALTHY: all 3 voters"
	op.until(healthy, old, "check")

	loads := []*load{startLoad(t, old, op.endpoints), startLoad(t, next, op.endpoints)}
	work := func() {
		t.Helper()
		for _, l := range loads {
			goal := l.count() + 500
			if err := cluster.Poll(patience, func() bool { return l.count() >= goal }); err != nil {
				t.Fatalf("a client makes no progress: %v", err)
			}
		}
	}
	restart := func(m *member, r release) {
		t.Helper()
		m.stop()
		m.start(r)
		op.until(healthy, old, "check")
		work()
	}
	lead := func(m *member) {
		t.Helper()
		op.until("", next, "member", "lead", m.id)
		work()
	}

	work()
	restart(a, next)
	lead(a)                             // a new leader of old followers
	for _, m := range []*member{a, b} { // a new member and an old one
		op.refused("must be upgraded", next, "add", "counter", "1", "-e", m.addr)
		op.refused("must be upgraded", next, "txn", "add counter 1", "-e", m.addr)
	}
	restart(b, next)
	lead(c) // an old leader of new followers, which vote for it
	op.until("restart c with the new release", next, "status")
	op.refused("unknown to c", next, "upgrade", "-e", a.addr)
	if !hasVoted(t, b.dir) {
		t.Fatal("b has not voted with the new release")
	}
	restart(b, old)
	c.stop() // so that b takes part in an election
	op.until("2 of 3 voters answer", old, "status")
	work()
	c.start(next)
	restart(b, next)
	op.until("run: replkv upgrade", next, "status")
	op.until("the cluster has format 2", next, "upgrade")
	work()
	lead(b)

	for _, l := range loads {
		l.stop()
	}
	calls := slices.Concat(loads[0].calls, loads[1].calls)
	if err := checkHistory(calls); err != nil {
		t.Error(err)
	}
	longest := time.Duration(0)
	for _, c := range calls {
		longest = max(longest, time.Duration(c.Ended-c.Began))
	}
	t.Logf("%d calls of the old client and %d of the new one; the longest took %v", len(loads[0].calls), len(loads[1].calls), longest)

	op.until(`{"sum":7}`, next, "add", "counter", "7", "-o", "json") // after the loads, whose history must explain each revision

	const tooNew = "format is newer than this version can read"
	backup := filepath.Join(t.TempDir(), "backup")
	op.until("", next, "backup", backup)
	op.refused(tooNew, old, "verify", backup)
	op.refused(tooNew, old, "restore", backup, "--dir", filepath.Join(t.TempDir(), "restored"))
	c.stop()
	op.refused(tooNew, old, c.args()...)
	c.start(next) // the refusal has done no harm
	op.until(healthy, next, "check")
}

// hasVoted reports whether a member's log contains the record of a vote that the previous release
// does not know.
func hasVoted(t *testing.T, dir string) bool {
	names, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(names, func(name string) bool {
		content, _ := os.ReadFile(name)
		return bytes.Contains(content, []byte("ReplkvVote"))
	})
}
