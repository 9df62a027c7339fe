package guest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/replkv/replkv/bench/system"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/testkit/process"
)

// cluster is three processes of one system. After an error, which is the cause of ctx, all answers
// are empty.
type cluster struct {
	ctx       context.Context
	fail      context.CancelCauseFunc
	program   string
	rtt, sync time.Duration
	hosts     []*host
}

type host struct {
	place  Place
	proc   *process.Process
	unplug context.CancelFunc // closes its proxy, so that connections are refused
}

func (c *cluster) check(err error) bool {
	if err != nil {
		c.fail(err)
	}
	return c.ctx.Err() == nil
}

// open starts the members in dir, and writes all keys.
func (c *cluster) open(dir string) {
	addrs, secret := make([]string, system.Members), rand.Text()+rand.Text()
	for i := range addrs {
		listen, err := process.ReserveAddr()
		if addrs[i] = listen; c.check(err) && c.rtt > 0 {
			addrs[i], err = process.ReserveAddr()
			c.check(err)
		}
		c.hosts = append(c.hosts, &host{place: Place{Index: i, Addrs: addrs, Listen: listen, Dir: system.MemberDir(dir, i), Secret: secret}})
	}
	for _, h := range c.hosts {
		c.start(h)
	}
	if c.findLeader(); c.ask(c.hosts[0], order{Op: "fill"}).Failed > 0 {
		c.fail(errors.New("could not write the keys"))
	}
}

func (c *cluster) start(h *host) {
	cmd := exec.Command(c.program, "guest")
	if c.sync > 0 { // with -D, the member itself is the child
		cmd = exec.Command("strace", "-Df", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=fsync,fdatasync",
			"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", c.sync.Microseconds()), c.program, "guest")
	}
	cmd.Env, cmd.Stderr = append(os.Environ(), "GOMAXPROCS=2"), os.Stderr
	var plugged context.Context
	var err error
	if plugged, h.unplug = context.WithCancel(c.ctx); c.rtt > 0 {
		_, err = system.Delay(plugged, h.place.Addrs[h.place.Index], h.place.Listen, c.rtt)
	}
	if c.check(err) {
		h.proc, err = process.Start(cmd)
	}
	if c.check(err) {
		c.check(json.NewEncoder(h.proc.In).Encode(h.place))
	}
}

func (h *host) kill() {
	if h.unplug(); h.proc != nil {
		h.proc.Kill()
	}
}

func (c *cluster) ask(h *host, o order) (a answer) {
	if c.ctx.Err() == nil && c.check(json.NewEncoder(h.proc.In).Encode(o)) {
		if line, err := h.proc.Line(2 * time.Minute); c.check(err) {
			c.check(json.Unmarshal([]byte(line), &a))
		}
	}
	return a
}

func (c *cluster) askAll(hosts []*host, o order) []answer {
	return wait.All(hosts, func(h *host) answer { return c.ask(h, o) })
}

// findLeader lets the members settle, and moves the leader to the front.
func (c *cluster) findLeader() {
	c.askAll(c.hosts, order{})
	for range 20 {
		wait.Pause(c.ctx, nil, 3*time.Second)
		if i := slices.IndexFunc(c.askAll(c.hosts, order{}), func(a answer) bool { return a.Leads }); i >= 0 {
			c.hosts[0], c.hosts[i] = c.hosts[i], c.hosts[0]
			return
		}
	}
	c.fail(errors.New("there is no leader"))
}
