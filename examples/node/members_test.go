//go:build full

package main

import (
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// A node joins a running cluster, comes back at another address, and is removed. It must then stop
// and report the reason.
func TestJoinMoveRemove(t *testing.T) {
	t.Parallel()
	procs := startThree(t)
	text, cluster := replkvv1.NewTextKVClient(procs[0].dial(t)), replkvv1.NewClusterClient(procs[0].dial(t))
	ctx := t.Context()
	if _, err := text.Set(ctx, &replkvv1.TextSetRequest{Key: "k", Value: "v"}); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "4")
	get := func(p *proc) {
		t.Helper()
		if r, err := replkvv1.NewTextKVClient(p.dial(t)).Get(ctx, &replkvv1.TextGetRequest{Key: "k"}); err != nil || r.GetValue() != "v" {
			t.Fatal(r, err)
		}
	}

	l := listen(t)
	fourth := start(t, l, "-addr", l.Addr().String(), "-dir", dir, "-join", procs[0].opts.addr+","+procs[1].opts.addr, "4")
	get(fourth)
	if out := fourth.ready(t); !strings.Contains(out, " 4 member(s)") {
		t.Errorf("stdout %q", out)
	}
	fourth.end(t)

	addr := "127.0.0.1:0"
	if sweep.Race { // raft has a harmless data race when an address changes; see docs/internals/dependencies.md
		addr = l.Addr().String()
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	moved := start(t, l, "-addr", l.Addr().String(), "-dir", dir, "-join", procs[0].opts.addr, "4")
	get(moved)

	if m, err := cluster.Remove(ctx, &replkvv1.RemoveRequest{Id: "4"}); err != nil || len(m.GetMembers()) != 3 {
		t.Fatal(m, err)
	}
	select {
	case err := <-moved.done:
		close(moved.done)
		if !errors.Is(err, replkv.ErrRemoved) {
			t.Errorf("the removed node exited with %v", err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the removed node did not exit")
	}
	var stdout, stderr buffer
	if code := run(ctx, []string{"-addr", freeAddr(t), "-dir", dir, "-join", procs[0].opts.addr, "4"}, &stdout, &stderr); code != 1 ||
		!strings.Contains(stderr.String(), "was removed") || strings.Count(stderr.String(), "\n") != 1 {
		t.Errorf("started again: code %d, stderr %q", code, stderr.String())
	}
}
