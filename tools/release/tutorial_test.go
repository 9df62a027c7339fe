package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// followTutorial runs the blocks of docs/tutorial.md in one shell. A block of text has lines that
// the block before it must print, with ... for any text. It uses fixed ports, so it gets a network
// of its own, and the modules come from the local proxy and the module cache.
func followTutorial(t *testing.T, env []string) {
	isolate := []string{"--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"}
	if out, err := exec.Command("unshare", append(isolate, "sh", "-c", "PATH=$PATH:/usr/sbin:/sbin; ip link set lo up && command -v curl")...).CombinedOutput(); err != nil {
		t.Skipf("this needs unshare with user namespaces, ip and curl: %v %s", err, out)
	}
	page, err := os.ReadFile("../../docs/tutorial.md")
	if err != nil {
		t.Fatal(err)
	}
	const separator = "=== the next block\n"
	script := "PATH=$PATH:/usr/sbin:/sbin; ip link set lo up; set -e\n"
	var wanted []string // for each block of sh
	for _, block := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		switch block[1] {
		case "go":
			script += "cat >main.go <<'END'\n" + block[2] + "END\n"
		case "sh":
			script, wanted = script+"echo "+separator+block[2], append(wanted, "")
		default:
			wanted[len(wanted)-1] = block[2]
		}
	}
	dir, cache := t.TempDir(), strings.TrimSpace(mustRun(t, ".", env, "go env GOMODCACHE"))
	local, _, _ := strings.Cut(strings.TrimSpace(mustRun(t, ".", env, "go env GOPROXY")), ",https:")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // it may have to compile at a low priority
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", append(isolate, "bash", "-c", script)...)
	cmd.Dir, cmd.Env = dir, append(append(os.Environ(), env...), "GOPATH="+filepath.Join(dir, "go"), "GOBIN=", "GOMODCACHE="+cache, "GOSUMDB=off", "NO_PROXY=*", "no_proxy=*",
		fmt.Sprintf("GOPROXY=%s,file://%s/cache/download", local, cache))
	clone, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	cmd.Env = append(cmd.Env, "CLONE="+clone, "GOWORK=") // the command's go.work points to the clone
	out, err := cmd.CombinedOutput()
	printed := strings.Split(string(out), separator)[1:]
	if err != nil || len(printed) != len(wanted) {
		t.Fatalf("the tutorial began %d of %d blocks and ended with %v, want all and no error:\n%s", len(printed), len(wanted), err, out)
	}
	for i, lines := range wanted {
		for line := range strings.Lines(lines) {
			pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(line)), `\.\.\.`, ".*")
			if !regexp.MustCompile("(?m)^" + pattern + "$").MatchString(printed[i]) {
				t.Errorf("block %d must print %q, but printed:\n%s", i+1, line, printed[i])
			}
		}
	}
}
