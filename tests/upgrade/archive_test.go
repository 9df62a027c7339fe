//go:build full

package upgrade

import (
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
)

// TestDowntimeWithAnArchiveOfV060 passes one archive between single stores without a disk, from
// v0.6.0 to this release and back.
func TestDowntimeWithAnArchiveOfV060(t *testing.T) {
	const ttl = 20 * time.Second
	op := newOperator(t, v060)
	c, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	op.must(err)
	c.EndWith(t)
	flags := []string{"--archive", t.TempDir(), "--archive-restore", "--wall-clock-ttl"}
	start := func(i int, r release) *member {
		m := &member{Member: c.Members[i], t: t}
		op.must(m.Start(exec.Command(r.replkv, slices.Concat(m.args(), flags)...)))
		op.must(m.Await("is ready at "+m.Addr, patience))
		op.endpoints = []string{m.Addr}
		return m
	}
	m := start(0, op.old)
	op.until("", op.old, "set", "token", "valid", "--ttl", ttl.String())
	expires := time.Now().Add(ttl + time.Second)
	op.until("", op.old, "set", "login", "valid", "--ttl", "1h")
	m.stop()
	time.Sleep(time.Until(expires))
	for i, r := range []release{op.next, op.old} {
		m := start(i+1, r)
		op.refused("token", r, "get", "token")
		op.until("valid", r, "get", "login")
		m.stop()
	}
}
