//go:build full

package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
)

// These are the commits of the releases that the tests begin with.
const format1, format2, format3, format4 = "6bd86ab", "6b3ae34", "aab66e0c", "20f6b8bd"

// v050 is the commit of v0.5.0, which has format 4 too.
const v050 = "36e8d115"

// v060 is the commit of v0.6.0, which has format 5.
const v060 = "44441d6e"

// v070 is the commit of v0.7.0, which has format 5 too.
const v070 = "4cd1613c"

// v080 is the commit of v0.8.0, the last release with format 5.
const v080 = "595b029b"

// v090 is the commit of v0.9.0, which has format 6, like this release.
const v090 = "000b7b97"

// release contains the paths of a release's programs.
type release struct{ replkv, load string }

func mustRun(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("command %q failed: %v\n%s", args, err, out)
	}
}

// checkout stands for this source tree in place of a commit.
const checkout = "checkout"

// shared contains the programs that the tests have built.
var shared struct {
	dir    string
	builds sync.Map // a *built for each commit
}

type built struct {
	sync.Mutex
	release *release
}

func TestMain(m *testing.M) {
	var err error
	if shared.dir, err = os.MkdirTemp("", "replkv-upgrade"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(shared.dir)
	m.Run()
}

// releaseOf builds a commit, unless another test has done so.
func releaseOf(t *testing.T, commit string) release {
	entry, _ := shared.builds.LoadOrStore(commit, &built{})
	b := entry.(*built)
	b.Lock()
	defer b.Unlock()
	if b.release == nil {
		b.release = new(build(t, sourceOf(t, commit), filepath.Join(shared.dir, commit)))
	}
	return *b.release
}

// build builds the command and the load from the source tree in root, into bin.
func build(t *testing.T, root, bin string) release {
	r := release{filepath.Join(bin, "replkv"), filepath.Join(bin, "load")}
	load, err := filepath.Abs("testdata/load/main.go")
	if err != nil {
		t.Fatal(err)
	}
	mustRun(t, root, "go", "-C", "cmd/replkv", "build", "-ldflags=-s -w", "-o", r.replkv, ".")
	mustRun(t, root, "go", "build", "-ldflags=-s -w", "-o", r.load, load)
	return r
}

// buildProgram builds a program from testdata with the library of a commit, and returns its path.
func buildProgram(t *testing.T, name, commit string) string {
	source, err := filepath.Abs(filepath.Join("testdata", name, "main.go"))
	must(t, err)
	program := filepath.Join(t.TempDir(), name)
	mustRun(t, sourceOf(t, commit), "go", "build", "-ldflags=-s -w", "-o", program, source)
	return program
}

func sourceOf(t *testing.T, commit string) string {
	if commit == checkout {
		return "../.."
	}
	return checkOut(t, commit)
}

// checkOut returns a source tree of an earlier release, with the versions of raft and
// go-metrics that this one uses. It also gets the indirect dependencies of this one, which are in
// the build cache.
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

// member is a member that each start may run with another release.
type member struct {
	*process.Member
	t    *testing.T
	join string
}

func (m *member) args() []string {
	args := []string{"serve", "--id", m.ID, "--addr", m.Addr, "--dir", m.Dir}
	if m.join != "" {
		args = append(args, "--join", m.join)
	}
	return args
}

// start runs the member with a release, and waits until it has caught up.
func (m *member) start(r release) {
	m.t.Helper()
	if err := m.Start(exec.Command(r.replkv, m.args()...)); err != nil {
		m.t.Fatal(err)
	}
	if err := m.Await("is ready at "+m.Addr, patience); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) stop() {
	m.t.Helper()
	if err := m.Stop(); err != nil {
		m.t.Fatalf("member %s stopped with %v", m.ID, err)
	}
}
