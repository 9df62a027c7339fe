package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestLogRotationKeepsAPipe(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	go io.Copy(io.Discard, reader)
	l := logFlags{outputs: name, rotate: true, rotation: `{"maxsize": 1}`}
	log, closeLog, err := l.open(io.Discard, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog()
	for range 2 {
		log.Info(strings.Repeat("x", 600<<10))
	}
	if files, _ := os.ReadDir(filepath.Dir(name)); len(files) != 1 || files[0].Type() != os.ModeNamedPipe {
		t.Errorf("the directory has %v, want only the pipe", files)
	}
}
