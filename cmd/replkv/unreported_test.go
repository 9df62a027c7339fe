package main

import (
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestExitCodeIfOnlyPrintingFails(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addr := (&script{t: t, dir: dir}).serve("--addr 127.0.0.1:0").addr
	for _, c := range []struct {
		args []string
		want int
	}{
		{[]string{"set", "k", "1"}, exitUnknown},
		{[]string{"add", "k", "1", "-o", "json"}, exitUnknown},
		{[]string{"txn", "set k 3"}, exitUnknown},
		{[]string{"import"}, exitUnknown},
		{[]string{"backup", filepath.Join(dir, "backup")}, exitUnknown},
		{[]string{"backup", "-"}, exitFailed},
		{[]string{"blob", "put", "files/", "a", "-"}, exitUnknown},
		{[]string{"blob", "get", "files/", "a"}, exitFailed},
		{[]string{"get", "k"}, exitFailed},
		{[]string{"member", "ls"}, exitFailed},
	} {
		if code := run(t.Context(), append(c.args, "-e", addr), strings.NewReader(`{"key":"a","value":""}`), fullDisk{}, io.Discard); code != c.want {
			t.Errorf("%q: exit code %d, want %d", c.args, code, c.want)
		}
	}
}

func TestChangingCommandsExist(t *testing.T) {
	root := new(app).root()
	for _, name := range changing {
		if cmd, _, err := root.Find(strings.Fields(name)); err != nil || commandName(cmd) != name {
			t.Errorf("there is no command %q: %v", name, err)
		}
	}
}
