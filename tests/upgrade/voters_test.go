//go:build full

package upgrade

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
)

// TestRolloutWithVoters replaces the replicas of the last release with empty ones of this release,
// and those with empty ones of the last release again. Like a Deployment, it stops an old replica
// as soon as a new one passes /readyz.
func TestRolloutWithVoters(t *testing.T) {
	op := newOperator(t)
	c, err := process.NewCluster(t.TempDir(), strings.Fields("a b c d e f g h i")...)
	if err != nil {
		t.Fatal(err)
	}
	c.EndWith(t)
	var running []*replica
	for _, m := range c.Members[:3] {
		running = append(running, startReplica(t, m, op.old, c.Addrs()[:3]))
	}
	for _, r := range running {
		r.awaitReady()
	}
	op.endpoints = c.Addrs()
	op.loads = []*load{startLoad(t, op.old, op.endpoints)}
	op.work()
	for i, r := range slices.Concat(slices.Repeat([]release{op.next}, 3), slices.Repeat([]release{op.old}, 3)) {
		running = append(running, startReplica(t, c.Members[i+3], r, c.Addrs()[i:i+4]))
		running[i+3].awaitReady()
		running[i].stop()
	}
	op.work()
	op.checkLoads()
	op.endpoints = c.Addrs()[6:]
	op.until(healthy, op.old, "check")
}

// replica is a member with Config.Voters.
type replica struct {
	member
	probes string // the address of /readyz
}

func startReplica(t *testing.T, m *process.Member, r release, join []string) *replica {
	probes, err := process.ReserveAddr()
	if err != nil {
		t.Fatal(err)
	}
	started := &replica{member{m, t, strings.Join(join, ",")}, probes}
	args := append(started.args(), "--voters", "3", "--replace-after", "3s", "--metrics", probes)
	if err := m.Start(exec.Command(r.replkv, args...)); err != nil {
		t.Fatal(err)
	}
	return started
}

func (r *replica) awaitReady() {
	r.t.Helper()
	var err error
	if cluster.Poll(timeout, func() bool { err = process.Probe(r.probes); return err == nil }) != nil {
		r.t.Fatalf("member %s is not ready: %v", r.ID, err)
	}
}
