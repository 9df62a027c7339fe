package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/replkv/replkv/internal/testkit/process"
)

const (
	withHosts  = "REPLKV_TEST_HOSTS"   // enables the test
	theExample = "REPLKV_TEST_EXAMPLE" // the built program; set only inside the test's own network
)

// TestReadmeOnThreeHosts runs the cluster example of the README, unchanged, on hosts in network namespaces.
func TestReadmeOnThreeHosts(t *testing.T) {
	example := os.Getenv(theExample)
	if example == "" {
		inOwnNetwork(t)
		return
	}
	ip(t, "link set lo up", "link add switch type bridge", "addr add 10.0.0.254/24 dev switch", "link set switch up")
	s := &script{t: t, dir: t.TempDir(), endpoints: "10.0.0.2:7000"}
	right, wrong := strings.TrimSpace(s.run(0, "secret")), strings.TrimSpace(s.run(0, "secret"))
	t.Setenv(secretVariable, right)

	members := []*running{onHost(t, 1, exec.Command(example)), onHost(t, 2, exec.Command(example))}
	s.until("status", "belongs to no cluster yet.* c does not answer at 10.0.0.3:7000")
	members = append(members, onHost(t, 3, exec.Command(example)))
	for i, m := range members {
		if id := m.says(`^member (\S+) is ready: start [123] `); id != "abc"[i:i+1] {
			t.Fatalf("host %d runs member %s", i+1, id)
		}
	}
	s.until("check", "^HEALTHY")
	s.run(0, "get starts", "3")
	s.run(0, "set greeting hello")
	s.run(0, "backup all.backup")
	s.run(0, "verify all.backup", "good", "c=10.0.0.3:7000")

	for _, caller := range []struct{ secret, flags, why string }{
		{wrong, "", "different secret"},
		{wrong + "," + right, "", ""}, // it trusts the members, so it is they who must refuse it
		{"", " --insecure", "TLS"},
	} {
		t.Setenv(secretVariable, caller.secret)
		for _, line := range []string{"status", "get greeting", "set greeting stolen", "member rm a", "backup stolen.backup"} {
			if out := s.run(exitNoQuorum, line+" --timeout 300ms"+caller.flags); strings.Contains(out, "hello") || strings.Contains(out, "10.0.0.1") {
				t.Errorf("replkv %s revealed:\n%s", line, out)
			}
		}
		s.until("status"+caller.flags, "no member answers.*"+caller.why)
	}
	t.Setenv(secretVariable, right)
	s.run(0, "get greeting", "hello")

	grown := "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000,d=10.0.0.4:7000"
	members = append(members, onHost(t, 4, command(context.Background(), "serve", "--peers", grown)))
	members[3].says(`^member (d) is ready at 10.0.0.4:7000`)
	s.run(0, "get greeting -e 10.0.0.4:7000", "hello")
	for _, m := range members {
		if m.stop(); strings.Contains(m.Log.String(), right) {
			t.Errorf("the log contains the secret:\n%s", &m.Log)
		}
	}
}

// inOwnNetwork builds the example, and runs the test again in a new network namespace.
func inOwnNetwork(t *testing.T) {
	if os.Getenv(withHosts) == "" {
		t.Skipf("set %s=1 to run this test", withHosts)
	}
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin")
	attr := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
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
	example := filepath.Join(t.TempDir(), "three")
	if out, err := exec.Command("go", "-C", "../..", "build", "-ldflags=-s -w", "-o", example, "./examples/three").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=3m")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), theExample+"="+example), attr
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Fatalf("%v\n%s", err, out)
	}
}

func ip(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v\n%s", line, err, out)
		}
	}
}

// onHost starts a program in an empty directory, on a new host with the address 10.0.0.n.
func onHost(t *testing.T, n int, program *exec.Cmd) *running {
	t.Helper()
	setUp := fmt.Sprintf(`read plugged && ip link set lo up && ip addr add 10.0.0.%d/24 dev eth0 && ip link set eth0 up && exec "$@"`, n)
	cmd := exec.Command("sh", append([]string{"-c", setUp, "sh"}, program.Args...)...)
	cmd.Dir, cmd.Env = t.TempDir(), program.Env
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	p, err := process.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("host %d:\n%s", n, &p.Log)
		}
	})
	ip(t, fmt.Sprintf("link add port%d type veth peer name eth0 netns %d", n, p.Pid()), fmt.Sprintf("link set port%d master switch up", n))
	fmt.Fprintln(p.In)
	return &running{Process: p, t: t}
}
