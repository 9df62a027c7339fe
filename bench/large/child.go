package large

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/process"
)

// serve runs a member in its own process. It executes the commands that it reads from standard
// input, and responds to each with one line:
//
//	role    print the role: leader, follower, ...
//	log     print how many bytes of the log have been applied since the last snapshot
//	load    start setting random keys
//	stop    stop setting keys
//	close   close the store
func serve(o *options) error {
	began := time.Now()
	cfg := o.member.Config(o.config())
	var db atomic.Pointer[replkv.DB]
	var cut atomic.Uint64 // Metrics.AppliedBytes at the last snapshot
	cfg.Events.SnapshotTaken = func(replkv.SnapshotEvent) {
		if db := db.Load(); db != nil {
			cut.Store(db.Metrics().AppliedBytes)
		}
	}
	member, err := replkv.Open(cfg)
	if err != nil {
		return err
	}
	db.Store(member)
	opened := time.Since(began)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if err := member.Ready(ctx); err != nil {
		return err
	}
	fmt.Println("ready", opened.Microseconds(), time.Since(began).Microseconds(), member.Metrics().AppliedBytes)
	var l *writers
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		answer, err := "ok", error(nil)
		switch in.Text() {
		case "role":
			answer = member.Status().Role
		case "log":
			answer = fmt.Sprint(member.Metrics().AppliedBytes - cut.Load())
		case "load":
			l = setLoad(member, o)
		case "stop":
			err = l.end()
		case "close":
			err = member.Close()
		}
		if err != nil {
			return err
		}
		fmt.Println(answer)
	}
	return member.Close() // the parent process has exited
}

// subprocess is the parent's view of a child process.
type subprocess struct {
	o         *options
	id, table string
	proc      *process.Process
	mu        sync.Mutex // held while a command is running
}

// ready contains what a child reports when it is ready.
type ready struct {
	opened, ready time.Duration // since the process called Open
	total         time.Duration // since the process was started
	applied       int64         // bytes of the log that the child had applied when it was ready
}

func (p *subprocess) start() (r ready, err error) {
	began := time.Now()
	if p.proc, err = (childMember{ID: p.id, Table: p.table, Dir: filepath.Join(p.o.dir, "three", p.id)}).Start(); err != nil {
		return r, err
	}
	line, err := p.line()
	if err != nil {
		return r, err
	}
	r.total = time.Since(began)
	var opened, up int64
	_, err = fmt.Sscanf(line, "ready %d %d %d", &opened, &up, &r.applied)
	r.opened, r.ready = time.Duration(opened)*time.Microsecond, time.Duration(up)*time.Microsecond
	return r, err
}

func (p *subprocess) line() (string, error) {
	line, err := p.proc.Line(time.Hour) // filling a large store takes minutes
	if err != nil {
		return "", fmt.Errorf("member %s exited: %w", p.id, err)
	}
	return line, nil
}

func (p *subprocess) ask(command string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := fmt.Fprintln(p.proc.In, command); err != nil {
		return "", err
	}
	return p.line()
}

// closed closes the member and waits for its process to exit.
func (p *subprocess) closed() error {
	_, err := p.ask("close")
	p.proc.In.Close()
	p.proc.Wait()
	return err
}

func (p *subprocess) kill() { p.proc.Kill() }
