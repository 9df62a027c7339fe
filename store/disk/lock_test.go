package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

func TestLockUnderOtherNames(t *testing.T) {
	root := t.TempDir()
	t.Chdir(root)
	dir := filepath.Join(root, "data")
	if err := MkdirAll(Default, dir); err != nil {
		t.Fatal(err)
	}
	names := []string{dir, "data"}
	if os.Symlink("data", "link") == nil && !sweep.Wine() { // Windows requires a privilege, and Wine creates no link
		names = append(names, "link")
	}
	l, err := Lock(Default, dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if second, err := Lock(Default, name); !errors.Is(err, kv.ErrDirLocked) {
			t.Errorf("second Lock as %s: %v, want ErrDirLocked", name, err)
			if err == nil {
				second.Close()
			}
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if l, err = Lock(Default, "data"); err != nil {
		t.Fatalf("Lock after Close: %v", err)
	}
	l.Close()
}
