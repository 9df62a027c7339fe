//go:build full

package upgrade

import (
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
)

// TestDowntimeWithAnArchive passes one archive between single stores without a disk, from an old
// release to this one and back.
func TestDowntimeWithAnArchive(t *testing.T) {
	t.Parallel()
	t.Run("last release", func(t *testing.T) { passArchive(t, lastRelease) })
	t.Run("v0.10.0", func(t *testing.T) { passArchive(t, release010, "--wall-clock-ttl") })
}

func passArchive(t *testing.T, oldCommit string, oldFlags ...string) {
	const ttl = 20 * time.Second
	op := newOperatorFrom(t, oldCommit)
	c, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	op.must(err)
	c.EndWith(t)
	flags := []string{"--archive", t.TempDir(), "--archive-restore"}
	op.old.serveFlags = oldFlags
	start := func(i int, r release) *member {
		m := &member{Member: c.Members[i], t: t}
		op.must(m.Start(exec.Command(r.replkv, slices.Concat(m.args(), flags, r.serveFlags)...)))
		op.must(m.Await("is ready at "+m.Addr, timeout))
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

// TestShortRuns lets the two releases take turns at a job without a disk. Each run must find the
// writes of all runs before it, also once their timelines are old enough to be pruned.
func TestShortRuns(t *testing.T) {
	const retention = time.Minute // the least that is allowed
	op := newOperator(t)
	old := buildProgram(t, "shortrun", lastRelease)
	next := buildProgram(t, "shortrun", checkout)
	turns := map[string][]string{ // by archive
		t.TempDir(): slices.Repeat([]string{old, next}, 10),
		t.TempDir(): slices.Repeat([]string{old, next, next, next, old}, 4),
	}
	for round, pause := range []time.Duration{0, retention} {
		time.Sleep(pause)
		for archive, programs := range turns {
			for i, program := range programs {
				mustRun(t, t.TempDir(), program, archive, retention.String(), strconv.Itoa(round*len(programs)+i))
			}
			for _, r := range []release{op.old, op.next} {
				mustRun(t, t.TempDir(), r.replkv, "archive", "verify", archive)
			}
		}
	}
}
