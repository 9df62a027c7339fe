//go:build unix

package main

import (
	"net"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestUnderSystemd(t *testing.T) {
	s := &script{t: t, dir: t.TempDir()}
	socket := filepath.Join(s.dir, "notify")
	systemd, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	want := func(state string) {
		t.Helper()
		got := make([]byte, 100)
		systemd.SetDeadline(time.Now().Add(30 * time.Second))
		if n, _, err := systemd.ReadFrom(got); err != nil || string(got[:n]) != state {
			t.Fatalf("systemd received %q, %v; want %s", got[:n], err, state)
		}
	}
	t.Setenv("NOTIFY_SOCKET", socket)
	p := s.serve("--addr 127.0.0.1:0")
	want("READY=1")
	s.endpoints = p.addr
	p.Signal(syscall.SIGHUP)
	s.run(0, "set k v")
	p.stop()
	want("STOPPING=1")
}
