package memory

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
)

const mib = 1 << 20

// presentLimit covers the cgroups with files that state the limit $0, for either version of
// cgroups, and runs its arguments.
const presentLimit = `mount -t tmpfs limit /sys/fs/cgroup || exit
for path in $(cut -d: -f3- /proc/self/cgroup); do
	for file in "$path/memory.max" "/memory$path/memory.limit_in_bytes"; do
		mkdir -p "/sys/fs/cgroup${file%/*}" && echo "$0" >"/sys/fs/cgroup$file" || exit
	done
done
exec "$@"`

// container is a member's process.
type container struct {
	*process.Process
	t      *testing.T
	limit  int64
	budget int64        // what the member must take for its part of the limit
	peak   atomic.Int64 // of its anonymous memory, which the kernel cannot reclaim
}

func start(t *testing.T, limit int64, dir string, env ...string) *container {
	t.Helper()
	if os.Getenv("REPLKV_MEMORY") == "" {
		t.Skip("REPLKV_MEMORY is not set")
	}
	cmd := exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-c", presentLimit, fmt.Sprint(limit), os.Args[0])
	cmd.Env = append(append(os.Environ(), "MEMBER_DIR="+dir, "GOGC=100", "GOMEMLIMIT=off"), env...)
	p, err := process.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Kill() })
	c := &container{Process: p, t: t, limit: limit, budget: limit / 2}
	go func() {
		for ; ; time.Sleep(10 * time.Millisecond) {
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
			if err != nil {
				return
			}
			var kib int64
			_, rest, _ := strings.Cut(string(status), "RssAnon:")
			fmt.Sscan(rest, &kib) // the line is missing once the process has exited
			c.peak.Store(max(c.peak.Load(), kib<<10))
		}
	}()
	return c
}

// ask sends a line to the member, and returns its answer.
func (c *container) ask(format string, args ...any) int {
	c.t.Helper()
	fmt.Fprintf(c.In, format+"\n", args...)
	line, _ := c.Out.ReadString('\n')
	n, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil {
		c.t.Fatalf("the member has not answered %q:\n%s", format, &c.Log)
	}
	return n
}

// fits fails the test if the members have exceeded their limits so far.
func fits(t *testing.T, after string, members ...*container) {
	t.Helper()
	var peaks []int64
	for _, c := range members {
		if peaks = append(peaks, c.peak.Load()/mib); c.peak.Load() > c.limit || c.peak.Load() == 0 {
			t.Errorf("after %s, a member has taken %d MiB of %d", after, c.peak.Load()/mib, c.limit/mib)
		}
		if budget := fmt.Sprint("memory_budget_bytes=", c.budget); !strings.Contains(c.Log.String(), budget) {
			t.Errorf("a member has not logged %s:\n%s", budget, &c.Log)
		}
	}
	t.Logf("after %s, the peaks are %v MiB", after, peaks)
}
