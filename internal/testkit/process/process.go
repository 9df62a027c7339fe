// Package process starts, awaits and kills the child processes of tests and benchmarks.
package process

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// Process is a started command. Its methods can be called after it has exited.
type Process struct {
	// In is the standard input of the process. It is nil if the command had its own.
	In io.WriteCloser
	// Out is its standard output, which stays readable after the exit. It is nil if the command had
	// its own.
	Out *bufio.Reader
	// Log collects its standard error, unless the command had its own.
	Log Log

	cmd    *exec.Cmd
	exited chan struct{}
	err    error // valid once exited is closed
}

// Start starts cmd. The caller must end the process with Stop or Kill, or await it with Wait.
func Start(cmd *exec.Cmd) (*Process, error) {
	p := &Process{}
	if err := p.start(cmd); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *Process) start(cmd *exec.Cmd) error {
	p.cmd, p.exited = cmd, make(chan struct{})
	if cmd.Stderr == nil {
		cmd.Stderr = &p.Log
	}
	if cmd.Stdout == nil {
		// The pipe of cmd.StdoutPipe would be closed at the exit, with the last lines still unread.
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer w.Close()
		cmd.Stdout, p.Out = w, bufio.NewReader(r)
	}
	if cmd.Stdin == nil {
		var err error
		if p.In, err = cmd.StdinPipe(); err != nil {
			return err
		}
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		defer close(p.exited)
		p.err = cmd.Wait()
	}()
	return nil
}

// Pid returns the ID of the process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Signal sends a signal, and does not wait for its effect.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Wait waits for the exit. It returns nil if the exit status was 0.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Stop interrupts the process, and returns the result of Wait. Windows cannot interrupt a process.
// There, Stop kills it, and returns an error only if it had already failed.
func (p *Process) Stop() error {
	if err := p.Signal(os.Interrupt); errors.Is(err, errors.ErrUnsupported) {
		p.Kill()
		return nil
	}
	return p.Wait()
}

// Kill kills the process, and waits until it is gone.
func (p *Process) Kill() {
	p.Signal(os.Kill)
	<-p.exited
}

// Line returns the next line of Out, without the newline. It kills the process if no line arrives
// within the timeout.
func (p *Process) Line(timeout time.Duration) (string, error) {
	timer := time.AfterFunc(timeout, p.Kill)
	line, err := p.Out.ReadString('\n')
	if late := !timer.Stop(); late && err != nil {
		err = fmt.Errorf("no line of output within %v", timeout)
	}
	return strings.TrimSuffix(line, "\n"), err
}

// Log is a buffer that can be read while a process writes to it.
type Log struct {
	mu   sync.Mutex // protects the fields below
	text strings.Builder
	next chan struct{} // closed by the next Write; may be nil
}

// Write appends b.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next != nil {
		close(l.next)
		l.next = nil
	}
	return l.text.Write(b)
}

// grown returns a channel that the next Write closes.
func (l *Log) grown() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next = make(chan struct{})
	}
	return l.next
}

// String returns everything that was written.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
