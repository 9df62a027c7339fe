package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
)

// These are the commits of the releases that the tests begin with.
const format1, format2 = "6bd86ab", "6b3ae34"

// release contains the paths of a release's programs.
type release struct{ replkv, load string }

func mustRun(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// build builds the command and the load from the source tree in root.
func build(t *testing.T, root string) release {
	bin := t.TempDir()
	r := release{filepath.Join(bin, "replkv"), filepath.Join(bin, "load")}
	load, err := filepath.Abs("testdata/load/main.go")
	if err != nil {
		t.Fatal(err)
	}
	mustRun(t, root, "go", "-C", "cmd/replkv", "build", "-o", r.replkv, ".")
	mustRun(t, root, "go", "build", "-o", r.load, load)
	return r
}

// checkOut returns a source tree of an earlier release, with the versions of raft and
// go-metrics that this one uses. It also gets the indirect dependencies of this one, which are in the build cache.
func checkOut(t *testing.T, commit string) string {
	dir := t.TempDir()
	mustRun(t, "../..", "git", "archive", "-o", filepath.Join(dir, "source.tar"), commit)
	mustRun(t, dir, "tar", "xf", "source.tar")
	current, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	edit := []string{"go", "mod", "edit"}
	for line := range strings.Lines(string(current)) {
		if strings.Contains(line, "// indirect") || strings.Contains(line, "hashicorp/raft ") || strings.Contains(line, "golang.org/x/") {
			words := strings.Fields(line)
			edit = append(edit, "-require="+words[0]+"@"+words[1])
		}
	}
	for _, module := range []string{".", "cmd/replkv"} {
		mustRun(t, filepath.Join(dir, module), edit...)
		sums, err := os.ReadFile(filepath.Join("../..", module, "go.sum"))
		if err != nil {
			t.Fatal(err)
		}
		old, err := os.ReadFile(filepath.Join(dir, module, "go.sum"))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, module, "go.sum"), append(old, sums...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// patience limits each wait. Only a failing test reaches it.
const patience = time.Minute

// member is a directory and the process that serves it.
type member struct {
	t                   *testing.T
	id, addr, dir, join string
	process             *process.Process
}

func (m *member) args() []string {
	args := []string{"serve", "--id", m.id, "--addr", m.addr, "--dir", m.dir}
	if m.join != "" {
		args = append(args, "--join", m.join)
	}
	return args
}

var ready = regexp.MustCompile(`is ready at (\S+),`)

// start runs the member with a release, and waits until it has caught up.
func (m *member) start(r release) {
	m.t.Helper()
	p, err := process.Start(exec.Command(r.replkv, m.args()...))
	if err != nil {
		m.t.Fatal(err)
	}
	m.process = p
	m.t.Cleanup(p.Kill)
	line, err := p.Line(patience)
	match := ready.FindStringSubmatch(line)
	if match == nil {
		p.Kill()
		m.t.Fatalf("member %s did not start: %q, %v, %v\n%s", m.id, line, err, p.Wait(), &p.Log)
	}
	m.addr = match[1]
}

func (m *member) stop() {
	m.t.Helper()
	if err := m.process.Stop(); err != nil {
		m.t.Fatalf("member %s stopped with %v\n%s", m.id, err, &m.process.Log)
	}
}
