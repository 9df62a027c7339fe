package boltlog

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestCreateWithoutHardLinks also checks that a file that another process creates in the meantime
// is not replaced.
func TestCreateWithoutHardLinks(t *testing.T) {
	for _, other := range []bool{false, true} {
		dir := t.TempDir()
		path := filepath.Join(dir, fileName)
		err := createFile(path, time.Second, func(old, name string) error {
			if other {
				if err := os.WriteFile(name, []byte("other"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			return &os.LinkError{Op: "link", Old: old, New: name, Err: syscall.EPERM}
		})
		if err != nil {
			t.Fatal(err)
		}
		if other {
			if b, err := os.ReadFile(path); string(b) != "other" {
				t.Errorf("the other process's file was replaced: %v", err)
			}
			continue
		}
		l, err := Open(dir, Options{})
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}
