package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
)

// languagesTimeout is the limit for each wait of TestOtherLanguages. It must be enough on an
// overloaded machine.
const languagesTimeout = 5 * time.Minute

// languagesPage runs the commands of a page of the manual in a directory of its own.
type languagesPage struct {
	*testing.T
	text, dir string
	env       []string
}

func openPage(t *testing.T, name string) *languagesPage {
	t.Helper()
	if os.Getenv("REPLKV_LANGUAGES") == "" {
		t.Skip("run .ci/run languages, which installs what this test needs")
	}
	p := &languagesPage{T: t, dir: t.TempDir()}
	text, err := os.ReadFile("../../docs/" + name)
	p.must(err)
	p.text = string(text)
	return p
}

func (p *languagesPage) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// block returns the first commands after a heading, except for the installation of the system's
// packages.
func (p *languagesPage) block(heading string) []string {
	p.Helper()
	return slices.DeleteFunc(strings.Split(p.code(heading, "sh"), "\n"), func(line string) bool { return strings.HasPrefix(line, "sudo apt-get ") })
}

// code returns the first block in a language after a heading.
func (p *languagesPage) code(heading, language string) string {
	p.Helper()
	m := regexp.MustCompile("(?s)# " + regexp.QuoteMeta(heading) + "\n.*?```" + language + "\n(.*?)\n```").FindStringSubmatch(p.text)
	if m == nil {
		p.Fatalf("the page has no block of %s under %q", language, heading)
	}
	return m[1]
}

func (p *languagesPage) shell(lines ...string) *exec.Cmd {
	self, err := os.Executable()
	p.must(err)
	cmd := exec.Command("bash", "-ec", fmt.Sprintf("replkv() { %s=1 %q \"$@\"; }\n%s", asCommand, self, strings.Join(lines, "\n")))
	cmd.Dir, cmd.Env = p.dir, append(os.Environ(), p.env...)
	return cmd
}

// run repeats commands until they succeed, because an overloaded cluster can be without a leader at
// any time.
func (p *languagesPage) run(lines ...string) string {
	p.Helper()
	for end := time.Now().Add(languagesTimeout); ; time.Sleep(500 * time.Millisecond) {
		out, err := p.shell(lines...).CombinedOutput()
		if err == nil {
			return string(out)
		}
		if time.Now().After(end) {
			p.Fatalf("%q: %v\n%s", lines, err, out)
		}
	}
}

// TestOtherLanguages follows the page with three members. While the examples watch, it makes each
// member the leader in turn, and kills it.
func TestOtherLanguages(t *testing.T) {
	p := openPage(t, "other-languages.md")
	for _, file := range []string{"api/replkv/v1/replkv.proto", "examples/python/example.py",
		"examples/node-js/example.js", "examples/node-js/package.json", "examples/node-js/package-lock.json"} {
		content, err := os.ReadFile(filepath.Join("../..", file))
		p.must(err)
		p.must(os.MkdirAll(filepath.Join(p.dir, filepath.Dir(file)), 0o700))
		p.must(os.WriteFile(filepath.Join(p.dir, file), content, 0o600))
	}

	cluster, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	p.must(err)
	cluster.EndWith(t)
	p.env = []string{"REPLKV_SECRET=" + secret.Generate(), "REPLKV_ENDPOINTS=" + strings.Join(cluster.Addrs(), ","), "no_grpc_proxy=127.0.0.1", "npm_config_audit=false"}
	serve := func(m *process.Member) {
		cmd := command(context.Background(), "serve", "--id", m.ID, "--dir", m.Dir, "--peers", cluster.Table(nil), "--voters", "3")
		cmd.Env = append(cmd.Env, p.env[0])
		p.must(m.Start(cmd))
	}
	for _, m := range cluster.Members {
		serve(m)
	}
	p.run(p.block("2. Issue a credential")...)

	// A Member serves as a process whose output can be awaited.
	examples := &process.Cluster{Members: []*process.Member{{ID: "Python"}, {ID: "Node.js"}}}
	examples.EndWith(t)
	for _, e := range examples.Members {
		lines := p.block(e.ID)
		p.run(lines[:len(lines)-1]...)
		p.must(e.Start(p.shell("exec " + lines[len(lines)-1])))
		p.must(e.Await("watching", languagesTimeout))
		out := withoutQuotes(e.Log.String())
		want := `get shop/\w+ 10\nset 9 succeeded\nset 8 found a conflict\n(scan .*\n)*scan shop/\w+ 9\nwatching`
		if strings.Contains(out, "retrying") { // an earlier attempt may have caused a conflict
			want = `(?s)get shop/\w+ 10\n.*set 8 found a conflict\n.*scan shop/`
		}
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("the example for %s has printed:\n%s", e.ID, out)
		}
	}
	if out := p.run(p.block("grpcurl")...); !strings.Contains(out, `"value": "3"`) || !strings.Contains(out, `"key": "c2hvcC9wbHVtcw=="`) {
		t.Errorf("grpcurl has printed:\n%s", out)
	}

	var want []string
	for _, m := range cluster.Members {
		for _, other := range cluster.Members {
			p.must(other.Await(" is ready at ", languagesTimeout))
		}
		p.run("replkv member lead " + m.ID)
		m.Kill()
		key := "shop/without-" + m.ID
		p.run(fmt.Sprintf("replkv set %s 1 --if-absent || replkv get %[1]s", key))
		want = append(want, key)
		for _, e := range examples.Members {
			p.must(e.Await(key, languagesTimeout))
		}
		serve(m)
	}
	for _, e := range examples.Members {
		if got := regexp.MustCompile(`shop/without-\w`).FindAllString(e.Log.String(), -1); !slices.Equal(got, want) {
			t.Errorf("the watch in %s has seen %q, want %q", e.ID, got, want)
		}
	}
}

// withoutQuotes removes what Python prints around bytes.
func withoutQuotes(s string) string { return strings.NewReplacer("b'", "", "'", "").Replace(s) }
