//go:build unix

package offsite

import (
	"os"
	"os/exec"
	"syscall"
)

// endWithChildren makes the end of cmd's context kill its children too. That takes a process group,
// which could not prompt at a terminal. So it does nothing if there is one.
func endWithChildren(cmd *exec.Cmd) {
	if terminal, err := os.Open("/dev/tty"); err == nil {
		terminal.Close()
		return
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
