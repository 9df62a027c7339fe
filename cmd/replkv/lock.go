package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/asynclog"
)

// A program whose lock may be lost has lossTime to exit, and killTime to die after it is killed. Both fit into the margin.
const (
	lockMargin = 4 * time.Second
	lossTime   = 3 * time.Second
	killTime   = 500 * time.Millisecond
)

func (a *app) lockCommand() *cobra.Command {
	var try bool
	cmd := withClient(timeout, &cobra.Command{
		Use:   "lock NAME -- COMMAND [ARG...]",
		Short: "Run a command while holding a lock",
		Args:  cobra.MinimumNArgs(2),
		Long: `Wait for a lock, and run a command while holding it. The exit code is that of the command, or 6 if
a signal has ended it or the lock may have been lost. Its environment variable REPLKV_LOCK_TOKEN is a
number that increases with each holder of the lock. All words after COMMAND are its arguments, even
without "--", so put the flags of replkv before it.

If the cluster is unreachable or replkv is killed, the command's process group is interrupted, and
killed 3 s later, before the next holder can begin. Signals to replkv are passed on to the group. If
the command exits by itself, nothing is killed. On Windows, only the command itself is killed, and
not if replkv is.

The lock's lease lasts 15 s. If it cannot be renewed, the group gets SIGINT 4 s before the next holder
can begin. If a signal ends the command, the rest of its group is interrupted and killed in the same way.
If replkv is killed, the process lock-watchdog does that, and sends SIGKILL at once if the lock may be
lost already, or after Ctrl-Z. When replkv passes on SIGINT, SIGTERM, SIGHUP or SIGQUIT, SIGKILL follows
5 s later, and the lock is held until then. SIGUSR1, SIGUSR2 and SIGWINCH are only passed on.

An interactive command gets the terminal. If a script has called "replkv lock", Ctrl-C interrupts that
script only if it also ends the command. Ctrl-Z suspends the command together with replkv. If the lock
expires while they are suspended, the command is killed instead of continued.

The signals do not reach a process of another user, or one that leaves the group, as with setsid, timeout
without --foreground in a script, or a shell with job control. The command can also outlast its lock if
replkv is paused, or if the lease is revoked.`,
		Example: `  replkv lock nightly -- ./backup-everything
  replkv lock --try nightly -- ./backup-everything || test $? = 5   # already running elsewhere`},
		func(ctx context.Context, db *cluster, args []string) error {
			acquire := concurrency.Acquire
			if try {
				acquire = concurrency.TryAcquire
			}
			lock, err := acquire(ctx, db, args[0], concurrency.LockConfig{Margin: lockMargin})
			if err != nil {
				return err
			}
			program := exec.Command(args[1], args[2:]...)
			program.Env = append(os.Environ(), fmt.Sprintf("REPLKV_LOCK_TOKEN=%d", lock.Token()))
			program.Stdin, program.Stdout, program.Stderr = os.Stdin, a.out, a.err
			a.err = asynclog.NewWriter(a.err) // the program may have filled the pipe
			err = supervise(ctx, program, lock)
			a.release(ctx, lock, db.timeout)
			return err
		})
	cmd.Flags().BoolVar(&try, "try", false, "do not wait: exit with code 5 if the lock is taken")
	return cmd
}

func (a *app) release(ctx context.Context, lock *concurrency.Lock, timeout time.Duration) {
	lost := lock.Err() != nil
	if lost {
		timeout = time.Second // the lease has run out, or soon will
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	if err := lock.Release(ctx); err != nil && !lost {
		fmt.Fprintln(a.err, "replkv: the lock was not released in order, and is free when its lease has ended:", errorText(err))
	}
}

// held is the part of a concurrency.Lock that tells of its loss.
type held interface {
	Done() <-chan struct{}
	Err() error
}

// exit says how a program has ended.
type exit struct {
	code   int
	signal string // the one that has ended it; "" if it has exited
}

func (e exit) String() string {
	if e.signal != "" {
		return "signal: " + e.signal
	}
	return exitCode(e.code).Error()
}

// result returns the command's error. lost is why the program had to be ended, or nil.
func (e exit) result(lost error) error {
	switch {
	case lost != nil:
		return cutShort(fmt.Sprintf("the lock may be lost, so the command was ended (%v): %v", e, lost))
	case e.signal != "":
		return cutShort(fmt.Sprintf("the command was ended (%v)", e))
	case e.code != 0:
		return exitCode(e.code)
	}
	return nil
}

// cutShort is the error of a program that was ended, and may have done a part of its work.
type cutShort string

func (c cutShort) Error() string { return string(c) }

// supervise runs a program, and passes signals on to it. Unless the program exits by itself, all of its processes have
// ended or been killed when supervise returns.
func supervise(ctx context.Context, program *exec.Cmd, lock held) error {
	signals := make(chan os.Signal, 8)
	defer signal.Stop(signals)
	for sig := range passedOn {
		if !signal.Ignored(sig) { // as under nohup; the program inherits that
			signal.Notify(signals, sig)
		}
	}
	if err := context.Cause(ctx); err != nil { // a signal came before
		return err
	}
	j, err := startJob(program, lock)
	if err != nil {
		return err
	}
	defer j.close()
	s := supervisor{job: j, lock: lock, signals: signals}
	return s.run()
}

// supervisor decides when a job is ended.
type supervisor struct {
	job     *job
	lock    held
	signals <-chan os.Signal

	killAt time.Time // zero until the job has been asked to end
}

func (s *supervisor) run() error {
	var ended exit
	var lost error
	var poll <-chan time.Time // other processes than the program cannot be waited for
	loss, exited := s.lock.Done(), s.job.exited
	for exited != nil || !s.killAt.IsZero() && s.job.alive() {
		select {
		case sig := <-s.signals:
			if s.job.signal(sig); passedOn[sig] {
				s.killWithin(stopTime)
			}
		case <-loss:
			loss, lost = nil, s.lock.Err()
			s.job.doom()
			s.job.signal(os.Interrupt)
			s.killWithin(lossTime)
		case ended = <-exited:
			if exited = nil; ended.signal != "" && s.killAt.IsZero() { // such as Ctrl-C, or a script that was killed without its programs
				s.job.signal(os.Interrupt)
				s.killWithin(lossTime)
			}
		case <-poll:
		}
		if s.killAt.IsZero() {
			continue
		}
		if time.Now().After(s.killAt) {
			s.job.signal(os.Kill)
		}
		if time.Since(s.killAt) > killTime { // what remains is a zombie, is stuck in the kernel, or belongs to another user
			if exited != nil {
				return cutShort("the command was killed, but has not ended")
			}
			break
		}
		poll = time.After(20 * time.Millisecond)
	}
	return ended.result(lost)
}

func (s *supervisor) killWithin(d time.Duration) {
	if at := time.Now().Add(d); s.killAt.IsZero() || at.Before(s.killAt) {
		s.killAt = at
	}
}
