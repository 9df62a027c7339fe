//go:build full

package upgrade

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
)

const healthy = "HEALTHY: all 3 voters"

// operator runs commands against a cluster, which a client of each release keeps busy.
type operator struct {
	t         *testing.T
	old, next release
	members   []*member
	endpoints []string
	loads     []*load
	writes    []call // the operator's own, which belong to the history of the loads
	token     *expiring

	secretFile string // empty if the cluster has no secret
}

func newOperator(t *testing.T, commit string) *operator {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to build and run earlier releases")
	}
	t.Parallel()
	return &operator{t: t, old: releaseOf(t, commit), next: releaseOf(t, checkout)}
}

// startRollout starts three members of an earlier release, and the clients.
func startRollout(t *testing.T, commit string) *operator {
	o := newOperator(t, commit)
	o.startMembers()
	o.loads = []*load{startLoad(t, o.old, o.endpoints), startLoad(t, o.next, o.endpoints)}
	return o
}

// startMembers starts three members of the earlier release.
func (o *operator) startMembers() {
	t := o.t
	c, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	if err != nil {
		t.Fatal(err)
	}
	c.EndWith(t)
	for _, p := range c.Members {
		m := &member{Member: p, t: t, join: strings.Join(o.endpoints, ",")}
		m.start(o.old)
		o.members, o.endpoints = append(o.members, m), append(o.endpoints, m.Addr)
	}
	o.until(healthy, o.old, "check")
}

func (o *operator) try(r release, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(o.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.replkv, args...)
	cmd.Env = append(os.Environ(), "REPLKV_ENDPOINTS="+strings.Join(o.endpoints, ","))
	if o.secretFile != "" {
		cmd.Env = append(cmd.Env, "REPLKV_SECRET_FILE="+o.secretFile)
	}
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

// work waits until each client has made progress.
func (o *operator) work() {
	o.t.Helper()
	for _, l := range o.loads {
		goal := l.count() + 500
		if err := cluster.Poll(patience, func() bool { return l.count() >= goal }); err != nil {
			o.t.Fatalf("a client makes no progress: %v", err)
		}
	}
}

func (o *operator) restart(m *member, r release) {
	o.t.Helper()
	m.stop()
	m.start(r)
	o.until(healthy, o.old, "check")
	o.work()
}

func (o *operator) lead(m *member) {
	o.t.Helper()
	o.until("", o.next, "member", "lead", m.ID)
	o.work()
}

// checkLoads stops the clients, and checks what they have seen.
func (o *operator) checkLoads() {
	calls := o.writes
	var counts []int
	for _, l := range o.loads {
		l.stop()
		calls, counts = append(calls, l.calls...), append(counts, len(l.calls))
	}
	if err := checkHistory(calls); err != nil {
		o.t.Error(err)
	}
	longest := time.Duration(0)
	for _, c := range calls {
		longest = max(longest, time.Duration(c.Ended-c.Began))
	}
	o.t.Logf("the clients made %v calls; the longest took %v", counts, longest)
}
