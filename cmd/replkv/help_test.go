package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestServeHelpIsGrouped(t *testing.T) {
	t.Parallel()
	help := call(t, 0, "Most members need only these:\n      --dir", "serve", "--help")
	_, rest, _ := strings.Cut(help, "Other flags:")
	if got := strings.Join(regexp.MustCompile(`--[a-z-]+`).FindAllString(rest, -1), " "); got != "--help --output" {
		t.Errorf("these flags have no group: %s", got)
	}
}

func TestMissingArgumentsAreNamed(t *testing.T) {
	t.Parallel()
	call(t, exitUsage, "missing FILE; the command is: replkv debug bundle FILE", "debug", "bundle")
	call(t, exitUsage, "missing NEW and ADDRESS", "member", "replace", "a")
	call(t, exitUsage, "missing OLD", "recover", "--dir", "new")
	call(t, exitUsage, "missing COMMAND", "lock", "name")
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if err := cmd.ValidateArgs(nil); err != nil && !strings.HasPrefix(err.Error(), "missing ") {
			t.Errorf("error of %s without arguments = %v, want it to name what is missing", cmd.CommandPath(), err)
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit((&app{}).root())
}

func TestFirstMinute(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	p := s.serve("--addr 127.0.0.1:0 --election-timeout 10s")
	s.endpoints = p.addr
	p.says(`^try in another terminal: (replkv set greeting hello --endpoints ` + p.addr + `)`)
	s.run(0, "put k v")
	s.run(0, "delete k")
	s.run(0, "members", p.addr)
	s.run(0, "member list", p.addr)
	if out := s.run(0, "member leader"); out != "1\n" {
		t.Errorf("the leader is %q", out)
	}
	s.until("status", "format [2-9]")
	if p.stop(); strings.Contains(p.Log.String(), "format") || !strings.Contains(p.Log.String(), "a new cluster will be started") {
		t.Errorf("the log of a new store:\n%s", &p.Log)
	}
}
