package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// Gateway is the address of a test in its own network. Hosts have the addresses 10.0.0.1 to
// 10.0.0.253.
const Gateway = "10.0.0.254"

// A NetworkTest is the part of testing.T that this file needs.
type NetworkTest interface {
	Test
	Context() context.Context
	Name() string
	Helper()
	Setenv(key, value string)
	Fatal(args ...any)
	Fatalf(format string, args ...any)
	Skipf(format string, args ...any)
}

// RunInOwnNetwork runs the calling test again, in new network and mount namespaces, with the
// variables that prepare returns. The test must recognize that run by one of them. It is skipped if
// the system does not allow this.
func RunInOwnNetwork(t NetworkTest, prepare func() (env []string)) {
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin")
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	var out []byte
	probe := func() (err error) {
		cmd := exec.Command("sh", "-c", "ip link add switch type bridge && ip link add left type veth peer name right")
		cmd.SysProcAttr = attr
		out, err = cmd.CombinedOutput()
		return err
	}
	if probe() != nil {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
		if err := probe(); err != nil {
			t.Skipf("this test needs the command ip, and either root or unprivileged user namespaces: %v %s", err, out)
		}
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=8m")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), prepare()...), attr
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Fatalf("the test did not pass in its own network namespace: %v\n%s", err, out)
	}
	t.Logf("%s", out)
}

// Network connects hosts, each of which is a process in its own namespaces.
type Network struct {
	t     NetworkTest
	ports int
}

// NewNetwork must be called within RunInOwnNetwork.
func NewNetwork(t NetworkTest) *Network {
	n := &Network{t: t}
	n.ip("link set lo up", "link add switch type bridge", "addr add "+Gateway+"/24 dev switch", "link set switch up")
	return n
}

func (n *Network) ip(lines ...string) {
	n.t.Helper()
	for _, line := range lines {
		if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
			n.t.Fatalf("ip %s: %v\n%s", line, err, out)
		}
	}
}

// Start runs a program on a new host with a name and the address 10.0.0.number. It is killed when
// the test ends.
func (n *Network) Start(name string, number int, program *exec.Cmd) *Process {
	n.t.Helper()
	setUp := fmt.Sprintf(`read plugged && hostname %s && ip link set lo up && ip link set eth0 address 02:00:00:00:00:%02x && ip addr add 10.0.0.%d/24 dev eth0 && ip link set eth0 up && exec "$@"`,
		name, number, number)
	cmd := exec.Command("sh", append([]string{"-c", setUp, "sh"}, program.Args...)...)
	cmd.Dir, cmd.Env = program.Dir, program.Env
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS, Pdeathsig: syscall.SIGKILL}
	p, err := Start(cmd)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() {
		if p.Kill(); n.t.Failed() {
			n.t.Logf("host %s:\n%s", name, excerpt(p.Log.String()))
		}
	})
	n.ports++
	n.ip(fmt.Sprintf("link add port%d type veth peer name eth0 netns %d", n.ports, p.Pid()), fmt.Sprintf("link set port%d master switch up", n.ports))
	fmt.Fprintln(p.In)
	return p
}
