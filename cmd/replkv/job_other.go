//go:build !(linux || darwin || dragonfly || freebsd || netbsd || openbsd)

package main

import (
	"os"
	"os/exec"
	"syscall"
)

// passedOn has the signals that a job gets, and says whether they ask it to end.
var passedOn = map[os.Signal]bool{os.Interrupt: true, syscall.SIGTERM: true}

// job is a running program. On these systems, it does not include the processes that the program
// starts.
type job struct {
	process *os.Process
	exited  chan exit
}

func startJob(program *exec.Cmd, _ held) (*job, error) {
	if err := program.Start(); err != nil {
		return nil, err
	}
	j := &job{program.Process, make(chan exit, 1)}
	go func() {
		program.Wait() // its state has the result
		if state := program.ProcessState; state != nil && state.Exited() {
			j.exited <- exit{code: state.ExitCode()}
		} else {
			j.exited <- exit{signal: "unknown"}
		}
	}()
	return j, nil
}

// signal can only kill on Windows, where the console sends Ctrl-C to the program itself.
func (j *job) signal(sig os.Signal) { j.process.Signal(sig) }

func (*job) alive() bool { return false }
func (*job) doom()       {}
func (*job) close()      {}

func runIfHelper() {}
