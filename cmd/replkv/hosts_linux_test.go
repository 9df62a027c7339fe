package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/testkit/process"
)

const (
	withHosts  = "REPLKV_TEST_HOSTS"   // enables the test
	theExample = "REPLKV_TEST_EXAMPLE" // the built program; set only inside the test's own network
)

// TestReadmeOnThreeHosts runs the cluster example of the README, unchanged, on hosts in network
// namespaces.
func TestReadmeOnThreeHosts(t *testing.T) {
	example := os.Getenv(theExample)
	if example == "" {
		inOwnNetwork(t)
		return
	}
	network := process.NewNetwork(t)
	onHost := func(n int, program *exec.Cmd) *running {
		program.Dir = t.TempDir()
		return &running{Process: network.Start(fmt.Sprint("host", n), n, program), t: t}
	}
	s := &script{t: t, dir: t.TempDir(), endpoints: "10.0.0.2:7000"}
	right, wrong := strings.TrimSpace(s.run(0, "secret")), strings.TrimSpace(s.run(0, "secret"))
	t.Setenv(secretVariable, right)

	members := []*running{onHost(1, exec.Command(example)), onHost(2, exec.Command(example))}
	s.until("status", "belongs to no cluster yet.* c does not answer at 10.0.0.3:7000")
	members = append(members, onHost(3, exec.Command(example)))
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
		s.until("status"+caller.flags, "^cannot connect.*"+caller.why)
	}
	t.Setenv(secretVariable, right)
	s.run(0, "get greeting", "hello")

	grown := "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000,d=10.0.0.4:7000"
	members = append(members, onHost(4, command(context.Background(), "serve", "--peers", grown)))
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
	process.RunInOwnNetwork(t, func() []string {
		example := filepath.Join(t.TempDir(), "three")
		if out, err := exec.Command("go", "-C", "../..", "build", "-ldflags=-s -w", "-o", example, "./examples/three").CombinedOutput(); err != nil {
			t.Fatalf("could not build examples/three: %v\n%s", err, out)
		}
		return []string{theExample + "=" + example}
	})
}
