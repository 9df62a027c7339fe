//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package main

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"
)

// passedOn has the signals that a job gets, and says whether they ask it to end.
var passedOn = map[os.Signal]bool{
	syscall.SIGINT: true, syscall.SIGTERM: true, syscall.SIGHUP: true, syscall.SIGQUIT: true,
	syscall.SIGUSR1: false, syscall.SIGUSR2: false, syscall.SIGWINCH: false, syscall.SIGTSTP: false,
}

// group is the ID of a process group.
type group int

func (g group) signal(sig os.Signal) {
	syscall.Kill(-int(g), sig.(syscall.Signal)) // the group may be empty
}

func (g group) alive() bool { return syscall.Kill(-int(g), 0) != syscall.ESRCH }

// job is a running program with the processes that it starts, in a process group of their own.
type job struct {
	group
	exited   chan exit // receives the end of the program itself
	lock     held
	tty      tty
	watchdog *watchdog

	suspended atomic.Bool // only resume may continue the job
	asked     atomic.Bool // replkv has sent it a signal that asks it to end
	ctrlC     atomic.Bool // the program has died of an interrupt that seems to come from the terminal
}

func (j *job) signal(sig os.Signal) {
	if passedOn[sig] {
		j.asked.Store(true)
	}
	j.group.signal(sig)
	if passedOn[sig] && !j.suspended.Load() {
		j.group.signal(syscall.SIGCONT) // a stopped process could not react
	}
}

// doom notes that the lock may be lost.
func (j *job) doom() { j.watchdog.tell(noteUrgent) }

func startJob(program *exec.Cmd, lock held) (*job, error) {
	w, err := startWatchdog()
	if err != nil {
		return nil, fmt.Errorf("cannot start the process that ends the command if replkv is killed: %w", err)
	}
	j := &job{exited: make(chan exit, 1), lock: lock, tty: openTTY(), watchdog: w}
	program.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	// Other programs in a pipeline, such as a pager, may need the terminal. The job then gets it
	// only when it asks.
	interactive := terminal(os.Stdin) && terminal(program.Stdout) && j.tty.belongsTo(ownGroup())
	if interactive {
		program.SysProcAttr.Foreground, program.SysProcAttr.Ctty = true, int(j.tty)
	}
	err = w.start(program)
	signal.Ignore(syscall.SIGTTOU) // to take the terminal back; the program must not inherit this
	if err != nil {
		if interactive { // the child took it before exec failed
			j.tty.giveTo(ownGroup())
		}
		j.close()
		return nil, err
	}
	j.group = group(program.Process.Pid)
	go func() {
		ended := j.wait(interactive)
		program.Wait() // only copies the rest of the output, because the program has been reaped
		j.exited <- ended
	}()
	return j, nil
}

// wait waits for the end of the program. Meanwhile, it mediates between the job and the shell,
// which knows only replkv.
func (j *job) wait(interactive bool) exit {
	for {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(int(j.group), &status, syscall.WUNTRACED, nil)
		switch {
		case err == syscall.EINTR:
		case err != nil:
			return exit{signal: "unknown: " + err.Error()}
		case status.Exited():
			return exit{code: status.ExitStatus()}
		case status.Signaled():
			j.ctrlC.Store(status.Signal() == syscall.SIGINT && !j.asked.Load() && j.tty.belongsTo(j.group))
			return exit{signal: status.Signal().String()}
		case status.StopSignal() == syscall.SIGTSTP:
			j.suspend()
			j.resume(interactive)
		case status.StopSignal() == syscall.SIGTTIN, status.StopSignal() == syscall.SIGTTOU:
			interactive = true
			if !j.tty.belongsTo(ownGroup()) {
				j.suspend()
			}
			j.resume(interactive)
		}
	}
}

// suspend stops replkv along with the job, so that the shell takes over. It returns when replkv is
// continued.
func (j *job) suspend() {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	j.suspended.Store(true)
	j.watchdog.tell(noteUrgent) // the system continues the job if replkv dies
	j.signal(syscall.SIGSTOP)   // nothing may run on while the lease is not renewed
	j.takeTerminal()
	// SIGTSTP would only be passed on. Unlike SIGSTOP, SIGTTIN is ignored if there is no shell that
	// could continue replkv.
	whom := os.Getpid()
	if j.tty.exists() {
		whom = 0 // the shell waits for all of its job, which may be a script or a pipeline
	}
	syscall.Kill(whom, syscall.SIGTTIN)
	select {
	case <-continued:
	case <-time.After(time.Second):
	}
	time.Sleep(100 * time.Millisecond) // for the timer of a lock that has run out meanwhile
}

// resume continues the job, unless another holder may have begun.
func (j *job) resume(interactive bool) {
	if j.lock.Err() != nil {
		j.signal(syscall.SIGKILL)
		return
	}
	if interactive && j.tty.belongsTo(ownGroup()) {
		j.tty.giveTo(j.group)
	}
	if j.suspended.Swap(false) {
		j.watchdog.tell(noteCalm)
	}
	j.signal(syscall.SIGCONT)
}

func (j *job) takeTerminal() {
	if j.tty.belongsTo(j.group) {
		j.tty.giveTo(ownGroup())
	}
}

// close leaves the job's remaining processes alone.
func (j *job) close() {
	j.takeTerminal()
	j.watchdog.dismiss()
	if j.ctrlC.Load() { // the terminal has told only the job, but a script that has called replkv must stop too
		ownGroup().signal(syscall.SIGINT)
	}
}
