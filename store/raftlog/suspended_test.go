//go:build unix

package raftlog

import (
	"bufio"
	"log/slog"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestSuspendedProcess checks that a write does not count as stalled merely because its process was
// suspended for longer than the deadline.
func TestSuspendedProcess(t *testing.T) {
	sweep.Alone(t, "limits real time")
	const deadline = time.Second
	if os.Getenv("REPLKV_SUSPENDED") != "" {
		w := startWorker(newFailure(slog.New(slog.DiscardHandler), nil))
		for end := time.Now().Add(3 * deadline); time.Now().Before(end); {
			if err := w.do("write", deadline, func() error { <-time.After(deadline / 5); return nil }); err != nil {
				t.Fatal(err)
			}
			os.Stdout.WriteString("written\n")
		}
		return
	}
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSuspendedProcess$")
	cmd.Env = append(os.Environ(), "REPLKV_SUSPENDED=1")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	lines.Scan()
	cmd.Process.Signal(syscall.SIGSTOP)
	<-time.After(deadline * 3 / 2)
	cmd.Process.Signal(syscall.SIGCONT)
	last := ""
	for lines.Scan() {
		last += lines.Text() + "\n"
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, last)
	}
}
