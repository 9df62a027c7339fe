//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package disk

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/kv"
)

const lockHolderEnv = "REPLKV_TEST_LOCK"

// TestHoldProcessLock is the other process of TestLockExcludesProcessLock. It takes Pebble's lock,
// reports the result, and waits until its input ends.
func TestHoldProcessLock(t *testing.T) {
	name := os.Getenv(lockHolderEnv)
	if name == "" {
		t.Skip("runs only as a child process")
	}
	l, err := vfs.Default.Lock(name)
	if err != nil {
		os.Stdout.WriteString("-")
		return
	}
	defer l.Close()
	os.Stdout.WriteString("+")
	io.Copy(io.Discard, os.Stdin)
}

// lockInOtherProcess reports whether another process gets Pebble's lock. That process holds the
// lock until the test ends.
func lockInOtherProcess(t *testing.T, dir string) bool {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestHoldProcessLock$")
	cmd.Env = append(os.Environ(), lockHolderEnv+"="+filepath.Join(dir, "LOCK"))
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close(); cmd.Wait() })
	answer := make([]byte, 1)
	if _, err := io.ReadFull(out, answer); err != nil || !strings.Contains("+-", string(answer)) {
		t.Fatalf("the other process answered %q, %v", answer, err)
	}
	return answer[0] == '+'
}

// TestLockExcludesProcessLock checks both directions against the lock of earlier releases.
func TestLockExcludesProcessLock(t *testing.T) {
	dir := t.TempDir()
	l, err := Lock(Default, dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(filepath.Join(dir, "LOCK")); err != nil { // as an application that copies its files would
		t.Fatal(err)
	}
	if lockInOtherProcess(t, dir) {
		t.Fatal("another process has locked a locked directory")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if !lockInOtherProcess(t, dir) {
		t.Fatal("the directory is still locked after Close")
	}
	if _, err := Lock(Default, dir); !errors.Is(err, kv.ErrDirLocked) {
		t.Errorf("Lock of a directory that another process has locked: %v", err)
	}
}
