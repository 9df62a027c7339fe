package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestScrubCommand(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	member := s.serve("--id a --dir data --addr 127.0.0.1:0")
	s.endpoints = member.addr
	s.run(0, "set k "+strings.Repeat("v", 500))
	s.run(0, "backup b") // writes the state to its files
	s.run(0, "scrub", "member a: passed", "1 keys compared")
	s.run(0, "scrub a -o json", `"result":"passed"`)
	s.run(exitNotFound, "scrub b")
	s.run(0, "accept", "no dispute is open")
	names, _ := filepath.Glob(filepath.Join(s.dir, "data/state/db-*/*.blob"))
	if len(names) == 0 {
		t.Fatal("there is no value file")
	}
	b, err := os.ReadFile(names[0])
	if b[0]++; err == nil {
		err = os.WriteFile(names[0], b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.run(exitFailed, "scrub", "member a: found", filepath.Base(names[0]))
	s.until("status", "(?s)DEGRADED.*restore a backup")
	member.stop()
	s.run(exitNoQuorum, "scrub --timeout 1s")
	s.run(exitNoQuorum, "accept --timeout 1s")
	s.run(0, "inspect data", "damaged: "+filepath.Base(names[0]))
}
