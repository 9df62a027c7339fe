package failover

import (
	"bufio"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/bench/child"
	"github.com/replkv/replkv/internal/testkit/process"
)

// call is a call to Set from its caller's point of view.
type call struct {
	began, ended time.Time
	err          string // "" if the call was acknowledged
}

// subprocess represents a member in the parent process. It is reused when the member is restarted.
type subprocess struct {
	o          *options
	id, addr   string
	table      string
	generation uint64
	proc       *process.Process
	answers    chan string
	ready      chan struct{}
	drained    chan struct{} // closed when the member's output ends

	mu    sync.Mutex // protects the fields below
	calls []call     // roughly in the order the calls ended
	acked map[string]uint64
	items map[string]uint64 // from the dump in progress
}

func (p *subprocess) start() (err error) {
	p.generation++
	m := child.Member{ID: p.id, Table: p.table, Dir: filepath.Join(p.o.dir, p.id)}
	if p.proc, err = m.Start("-generation", strconv.FormatUint(p.generation, 10)); err != nil {
		return err
	}
	p.answers, p.ready, p.drained = make(chan string, 1), make(chan struct{}), make(chan struct{})
	go p.read(p.proc.Out)
	return nil
}

// read reads a member's output until the member's process exits.
func (p *subprocess) read(out io.Reader) {
	defer close(p.drained)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		kind, rest, _ := strings.Cut(lines.Text(), " ")
		switch kind {
		case "call":
			p.note(rest)
		case "item":
			k, number, _ := strings.Cut(rest, " ")
			n, _ := strconv.ParseUint(number, 10, 64)
			p.mu.Lock()
			p.items[k] = n
			p.mu.Unlock()
		case "ready":
			close(p.ready)
		case "answer":
			p.answers <- rest
		}
	}
}

func (p *subprocess) note(line string) {
	f := strings.SplitN(line, " ", 5)
	if len(f) != 5 {
		return // the process was killed while it was printing this line
	}
	var n [4]int64
	for i := range n {
		n[i], _ = strconv.ParseInt(f[i], 10, 64)
	}
	c := call{began: time.Unix(0, n[2]), ended: time.Unix(0, n[3])}
	p.mu.Lock()
	defer p.mu.Unlock()
	if f[4] != "ok" {
		c.err = f[4]
	} else {
		p.acked[key(p.id, int(n[0]), uint64(n[1]))] = uint64(n[1])
	}
	p.calls = append(p.calls, c)
}

// since returns the calls that ended at or after t.
func (p *subprocess) since(t time.Time) (out []call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.calls {
		if !c.ended.Before(t) {
			out = append(out, c)
		}
	}
	return out
}

func (p *subprocess) ask(command string) (string, error) {
	if _, err := fmt.Fprintln(p.proc.In, command); err != nil {
		return "", err
	}
	select {
	case a := <-p.answers:
		return a, nil
	case <-p.drained:
	case <-time.After(30 * time.Second):
	}
	return "", fmt.Errorf("member %s does not respond to %q", p.id, command)
}

// status returns the status that the member reports.
func (p *subprocess) status() (role, leader string, applied uint64, err error) {
	a, err := p.ask("status")
	if err == nil {
		_, err = fmt.Sscanf(a, "%s %s %d", &role, &leader, &applied)
	}
	return role, leader, applied, err
}

// ended waits for the process to exit after it has been killed or asked to stop.
func (p *subprocess) ended() {
	<-p.drained
	p.proc.Wait()
}
