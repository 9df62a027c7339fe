package lint

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/base/version"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func TestTestedVersions(t *testing.T) {
	for module, version := range version.Tested {
		if !strings.Contains(readFile(t, "go.mod"), "\t"+module+" "+version+"\n") {
			t.Errorf("package version calls %s %s tested, but go.mod has another version", module, version)
		}
	}
}

// TestTextsOfDependencies checks that the names and messages that replkv recognizes are still in
// the source of its dependencies.
func TestTextsOfDependencies(t *testing.T) {
	sweep.WineLacks(t, "a go command")
	found := func(file, pattern, format string) (texts []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(readFile(t, file), -1) {
			texts = append(texts, strings.Replace(format, "%s", m[1], 1))
		}
		if len(texts) == 0 {
			t.Errorf("%s no longer has %s", file, pattern)
		}
		return texts
	}
	const pebble, raft, grpc = "github.com/cockroachdb/pebble/v2", "github.com/hashicorp/raft", "google.golang.org/grpc"
	for _, c := range []struct {
		module string
		dirs   []string
		texts  [][]string
	}{
		{pebble, []string{"."}, [][]string{
			found("store/internal/engine/open.go", `calledBy\("(\w+)"\)`, "func (d *DB) %s("),
			found("store/internal/engine/background.go", `calledBy\("(\w+)"\)`, "func (d *DB) %s("),
		}},
		{raft, []string{"."}, [][]string{
			found("internal/member/consensus/commit.go", `strings.Contains\(err.Error\(\), "([^"]+)"\)`, `"%s`),
			found("internal/member/consensus/hclog.go", `(?m)^\t"([^"]+)": +true,`, `"%s"`),
		}},
		{grpc, []string{".", "internal/transport", "internal/status"}, [][]string{
			found("internal/rpc/dial/reason.go", `(connection error: desc = |Error while dialing: |authentication handshake failed: |rpc error: code = |server preface|`+
				`stream terminated by RST_STREAM|server closed the stream without sending trailers|unexpected HTTP status code received from server: |unknown service )`, "%s"),
		}},
	} {
		source := sourceOf(t, c.module, c.dirs)
		for _, texts := range c.texts {
			for _, text := range texts {
				if !strings.Contains(source, text) {
					t.Errorf("%s no longer contains %s", c.module, text)
				}
			}
		}
	}
}

// sourceOf returns the code in some directories of a module, without its tests.
func sourceOf(t *testing.T, module string, dirs []string) string {
	list := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module)
	list.Dir = root
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list cannot locate the module %s: %v", module, err)
	}
	var source strings.Builder
	files := os.DirFS(strings.TrimSpace(string(out)))
	for _, dir := range dirs {
		names, _ := fs.Glob(files, filepath.ToSlash(filepath.Join(dir, "*.go"))) // the pattern is valid
		for _, name := range names {
			b, err := fs.ReadFile(files, name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				source.Write(b)
			}
		}
	}
	return source.String()
}
