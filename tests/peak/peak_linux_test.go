//go:build full

package peak

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/queue"
)

// timeout limits each wait. Only a failing test reaches it.
const timeout = time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestPeak uses each member in three ways: embedded, through a client in its busy process, and
// through a client in an idle process.
func TestPeak(t *testing.T) {
	if os.Getenv("REPLKV_PEAK") == "" {
		t.Skip("set REPLKV_PEAK=1m to run this test")
	}
	length, err := time.ParseDuration(os.Getenv("REPLKV_PEAK"))
	must(t, err)
	secret := rand.Text() + rand.Text()
	members, probes := startCluster(t, secret)

	var own process.Log
	var idle users
	for _, m := range members {
		c, err := client.Dial(client.Config{Endpoints: []string{m.Addr}, Secret: secret})
		must(t, err)
		t.Cleanup(func() { c.Close() })
		idle = append(idle, newUser(&own, m.ID+"/idle-client", c))
	}
	must(t, idle.start(t.Context()))
	if !command(t, "start", members) || !command(t, "peak", members) {
		return
	}
	kubelet := caller{reporter: reporter{&own, "probes"}}
	for i, m := range members {
		for _, path := range []string{"/livez", "/readyz"} {
			kubelet.repeat(m.ID+path, time.Second, func() error { return process.ProbePath(probes[i], path) })
		}
	}
	time.Sleep(length)

	var wg sync.WaitGroup
	wg.Go(kubelet.stop)
	wg.Go(func() { idle.finish(t.Context()) })
	command(t, "finish", members)
	wg.Wait()
	awaitJobs(t, idle[0].store)
	command(t, "status", members)
	output := own.String()
	for _, m := range members {
		output += m.Log.String()
	}
	judge(t, output)
	killLeader(t, members)
}

// startCluster returns three members that are ready, and the addresses of their probes.
func startCluster(t *testing.T, secret string) (members []*process.Member, probes []string) {
	c, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	must(t, err)
	c.EndWith(t)
	for _, m := range c.Members {
		addr, err := process.ReserveAddr()
		must(t, err)
		probes = append(probes, addr)
		cmd := exec.Command(os.Args[0], m.ID, m.Dir, c.Table(nil), addr)
		cmd.Env = append(os.Environ(), "REPLKV_PEAK_SECRET="+secret, fmt.Sprint("GOMAXPROCS=", processors))
		must(t, m.Start(cmd))
	}
	for _, addr := range probes {
		cluster.Poll(timeout, func() bool { err = process.Probe(addr); return err == nil })
		must(t, err)
	}
	return c.Members, probes
}

// command sends a command to the members, and reports whether all have executed it.
func command(t *testing.T, name string, members []*process.Member) bool {
	t.Helper()
	for _, m := range members {
		fmt.Fprintln(m.In, name) // Await reports a member that has exited
	}
	ok := true
	for _, m := range members {
		if err := m.Await("done: "+name, timeout); err != nil {
			t.Error(err)
			ok = false
		}
	}
	return ok
}

func awaitJobs(t *testing.T, store concurrency.Store) {
	for began := time.Now(); ; time.Sleep(pace) {
		left, err := jobsIn(store).Counts(t.Context())
		if err == nil && left == (queue.Counts{}) {
			return
		}
		if time.Since(began) > timeout {
			t.Errorf("the queue does not become empty: %+v, %v", left, err)
			return
		}
	}
}

// reported counts how often each text of a kind is in the reporters' output.
func reported(output, kind string) map[string]int {
	counts := map[string]int{}
	for line := range strings.Lines(output) {
		if text, ok := strings.CutPrefix(line, kind+": "); ok {
			counts[strings.TrimSpace(text)]++
		}
	}
	return counts
}

func judge(t *testing.T, output string) {
	t.Log(strings.Join(slices.Sorted(maps.Keys(reported(output, "note"))), "\n"))
	violations := reported(output, "violation")
	for _, text := range slices.Sorted(maps.Keys(violations)) {
		t.Errorf("%dx %s", violations[text], text)
	}
	ran := reported(output, "ran")
	for id, times := range ran {
		if times > 1 {
			t.Errorf("job %s ran %d times", id, times)
		}
	}
	for id := range reported(output, "enqueued") {
		if ran[id] == 0 {
			t.Errorf("job %s never ran", id)
		}
	}
	t.Logf("%d jobs ran", len(ran))
}

func killLeader(t *testing.T, members []*process.Member) {
	i := slices.IndexFunc(members, func(m *process.Member) bool { return reported(m.Log.String(), "role")["leader"] > 0 })
	if i < 0 {
		t.Fatal("there is no leader to kill")
	}
	began := time.Now()
	members[i].Kill()
	var wg sync.WaitGroup
	for _, m := range slices.Concat(members[:i], members[i+1:]) {
		wg.Go(func() {
			if command(t, "write", []*process.Member{m}) {
				t.Logf("a write through %s succeeded %v after the leader %s was killed", m.ID, time.Since(began).Round(time.Millisecond), members[i].ID)
			}
		})
	}
	wg.Wait()
}
