package overlay

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestWrite checks that the patches match the Go version that runs the tests, or else that Write
// returns ErrVersion.
func TestWrite(t *testing.T) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Skip("no go command: ", err)
	}
	name, err := Write(strings.TrimSpace(string(goroot)), t.TempDir())
	if errors.Is(err, ErrVersion) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(name); err != nil || !strings.Contains(string(b), "runtime-rand.go") {
		t.Errorf("%s, %v", b, err)
	}
}

// TestVersionMismatch checks that Write returns ErrVersion if the text that a patch replaces is
// missing or occurs twice.
func TestVersionMismatch(t *testing.T) {
	root := t.TempDir()
	if _, err := Write(root, t.TempDir()); !errors.Is(err, ErrVersion) {
		t.Errorf("without sources: %v", err)
	}
	for _, p := range patches {
		path := filepath.Join(root, "src", filepath.FromSlash(p.file))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.Repeat(p.old, 2)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Write(root, t.TempDir()); !errors.Is(err, ErrVersion) {
		t.Errorf("with text that occurs twice: %v", err)
	}
}
