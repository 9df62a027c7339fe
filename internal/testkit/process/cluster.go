package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// Cluster is a set of members that run as processes on loopback. The caller chooses the program of
// each start.
type Cluster struct {
	Members []*Member
}

// Member has an ID, an address and a directory, which stay the same across its processes.
type Member struct {
	ID, Addr, Dir string
	// Process is the latest one, and nil before the first start. Its Log has both of its outputs,
	// so Out is nil.
	*Process

	earlier strings.Builder // the outputs of earlier processes
}

// NewCluster reserves an address for each ID, and names a directory below dir. It starts nothing.
func NewCluster(dir string, ids ...string) (*Cluster, error) {
	c := &Cluster{}
	for _, id := range ids {
		addr, err := ReserveAddr()
		if err != nil {
			return nil, err
		}
		c.Members = append(c.Members, &Member{ID: id, Addr: addr, Dir: filepath.Join(dir, id)})
	}
	return c, nil
}

// Addrs returns the members' addresses.
func (c *Cluster) Addrs() (addrs []string) {
	for _, m := range c.Members {
		addrs = append(addrs, m.Addr)
	}
	return addrs
}

// Table returns the members as ID=ADDR,ID=ADDR, apart from except, which may be nil.
func (c *Cluster) Table(except *Member) string {
	var rows []string
	for _, m := range c.Members {
		if m != except {
			rows = append(rows, m.ID+"="+m.Addr)
		}
	}
	return strings.Join(rows, ",")
}

// Kill kills all members at the same time, and waits until they are gone.
func (c *Cluster) Kill() {
	for _, m := range c.Members {
		if m.Up() {
			m.Signal(os.Kill)
		}
	}
	for _, m := range c.Members {
		if m.Up() {
			m.Wait()
		}
	}
}

// A Test is the part of testing.T that a Cluster needs.
type Test interface {
	Cleanup(func())
	Failed() bool
	Logf(format string, args ...any)
}

// EndWith kills the members when t ends. If t has failed, it shows their outputs.
func (c *Cluster) EndWith(t Test) {
	t.Cleanup(func() {
		c.Kill()
		for _, m := range c.Members {
			if t.Failed() && m.Process != nil {
				t.Logf("member %s:\n%s", m.ID, excerpt(m.earlier.String()+m.Log.String()))
			}
		}
	})
}

// excerpt returns the text around a panic, or else the end of the output.
func excerpt(output string) string {
	const most = 8 << 10
	for _, crash := range []string{"\npanic: ", "\nfatal error: "} {
		if at := strings.Index("\n"+output, crash); at >= 0 {
			output = output[max(0, at-most/2):]
			return output[:min(len(output), most)]
		}
	}
	return output[max(0, len(output)-most):]
}

// Start runs cmd as the member, which must be down.
func (m *Member) Start(cmd *exec.Cmd) error {
	if m.Up() {
		return fmt.Errorf("member %s is running already", m.ID)
	}
	p := &Process{}
	cmd.Stdout, cmd.Stderr = &p.Log, &p.Log
	if err := p.start(cmd); err != nil {
		return fmt.Errorf("start member %s: %w", m.ID, err)
	}
	if m.Process != nil {
		m.earlier.WriteString(m.Log.String() + "--- started again\n")
	}
	m.Process = p
	return nil
}

// Up reports whether the member has a running process.
func (m *Member) Up() bool {
	if m.Process == nil {
		return false
	}
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// Await waits until the latest process, which must exist, has written text. It fails early if the
// process exits.
func (m *Member) Await(text string, timeout time.Duration) error {
	late := time.After(timeout)
	for {
		grown, up := m.Log.grown(), m.Up()
		if strings.Contains(m.Log.String(), text) {
			return nil
		}
		if !up {
			return fmt.Errorf("member %s has exited without writing %q: %v", m.ID, text, m.Wait())
		}
		select {
		case <-grown:
		case <-m.exited:
		case <-late:
			return fmt.Errorf("member %s has not written %q within %v", m.ID, text, timeout)
		}
	}
}
