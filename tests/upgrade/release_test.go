//go:build full

package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
)

// lastRelease is the commit of v0.11.0.
const lastRelease = "a1a58e83"

// release010 is the commit of v0.10.0. It is the newest release that runs a cluster below format 6,
// that counts downtime only on request, and whose workers know no groups.
const release010 = "b271cb91"

// release contains the paths of a release's programs.
type release struct {
	replkv, load string
	serveFlags   []string // what member.start adds
}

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
	dir        string
	builds     sync.Map   // a *built for each commit
	extracting sync.Mutex // held while sourceOf writes to dir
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
	r := release{replkv: filepath.Join(bin, "replkv"), load: filepath.Join(bin, "load")}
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

// sourceOf returns the root of a commit's source tree. The tests share one copy, so that they
// compile its packages only once.
func sourceOf(t *testing.T, commit string) string {
	if commit == checkout {
		return "../.."
	}
	shared.extracting.Lock()
	defer shared.extracting.Unlock()
	dir := filepath.Join(shared.dir, commit+"-source")
	if _, err := os.Stat(dir); err != nil {
		mustRun(t, "../..", "git", "archive", "--prefix", filepath.Base(dir)+"/", "-o", dir+".tar", commit)
		mustRun(t, shared.dir, "tar", "xf", dir+".tar")
	}
	return dir
}

// timeout limits each wait. Only a failing test reaches it.
const timeout = time.Minute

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
	m.launch(r)
	m.awaitReady()
}

func (m *member) launch(r release) {
	m.t.Helper()
	if err := m.Start(exec.Command(r.replkv, append(m.args(), r.serveFlags...)...)); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) awaitReady() {
	m.t.Helper()
	if err := m.Await("is ready at "+m.Addr, timeout); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) stop() {
	m.t.Helper()
	if err := m.Stop(); err != nil {
		m.t.Fatalf("member %s stopped with %v", m.ID, err)
	}
}
