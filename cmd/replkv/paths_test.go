package main

import (
	"os"
	"path/filepath"
	"testing"
)

// TestHomeInPaths runs commands without a shell, as systemd does.
func TestHomeInPaths(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	s := &script{t: t, dir: t.TempDir()}
	member := s.serve("--addr 127.0.0.1:0 --dir ~/data")
	s.endpoints = member.addr
	for _, line := range []string{"secret ~/secret", "backup ~/backup", "verify ~/backup", "restore ~/backup --dir ~/restored", "debug bundle ~/bundle"} {
		s.run(0, line)
	}
	member.stop()
	s.run(0, "inspect ~/data", "whole")
	for _, name := range []string{"secret", "backup", "restored", "bundle"} {
		if _, err := os.Stat(filepath.Join(home, name)); err != nil {
			t.Error(err)
		}
	}
}
