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
	oldCommit string
	members   []*member
	endpoints []string
	loads     []*load
	writes    []call // the operator's own, which belong to the history of the loads
	token     *expiring
	first     int64 // the revision of the first write in that history

	secretFile string // empty if the cluster has no secret
}

// newOperator returns an operator whose old release is the last one.
func newOperator(t *testing.T) *operator {
	return newOperatorFrom(t, lastRelease)
}

// newOperatorFrom returns an operator whose old release is that of a commit.
func newOperatorFrom(t *testing.T, commit string) *operator {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to build and run the last release")
	}
	t.Parallel()
	return &operator{
		t:         t,
		old:       releaseOf(t, commit),
		next:      releaseOf(t, checkout),
		oldCommit: commit,
		first:     firstRevision,
	}
}

// startRollout starts three members of the last release, and the clients.
func startRollout(t *testing.T) *operator {
	o := newOperator(t)
	o.startMembers()
	o.startLoads()
	return o
}

// startLoads starts a client of each release.
func (o *operator) startLoads() {
	o.loads = []*load{startLoad(o.t, o.old, o.endpoints), startLoad(o.t, o.next, o.endpoints)}
}

// startMembers starts three members of the old release.
func (o *operator) startMembers() {
	t := o.t
	c, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	if err != nil {
		t.Fatal(err)
	}
	c.EndWith(t)
	o.startEach(c.Members)
}

// startEach starts the old release for each of three members. The others join the first one.
func (o *operator) startEach(processes []*process.Member) {
	for i, p := range processes {
		m := &member{Member: p, t: o.t, join: strings.Join(o.endpoints, ",")}
		m.start(o.old)
		if i == 0 && o.oldCommit != release010 {
			// Since v0.11.0, a member adds no second member until its settings name the others.
			m.stop()
			m.join = processes[1].Addr + "," + processes[2].Addr
			m.start(o.old)
		}
		o.members, o.endpoints = append(o.members, m), append(o.endpoints, m.Addr)
	}
	o.until(healthy, o.old, "check")
}

func (o *operator) try(r release, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(o.t.Context(), timeout)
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
	if cluster.Poll(timeout, func() bool { out, err = o.try(r, args...); return err == nil && strings.Contains(out, text) }) != nil {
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
		if err := cluster.Poll(timeout, func() bool { return l.count() >= goal }); err != nil {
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

// checkLoads stops the clients, and checks what they have seen. It returns all calls.
func (o *operator) checkLoads() []call {
	calls := o.writes
	var counts []int
	for _, l := range o.loads {
		l.stop()
		calls, counts = append(calls, l.calls...), append(counts, len(l.calls))
	}
	if err := checkHistory(calls, o.first); err != nil {
		o.t.Error(err)
	}
	var read, write time.Duration
	for _, c := range calls {
		took := time.Duration(c.Ended - c.Began)
		if c.Op == "get" {
			read = max(read, took)
		} else {
			write = max(write, took)
		}
	}
	o.t.Logf("the clients made %v calls; the longest write took %v, and the longest read %v", counts, write, read)
	return calls
}
