package lint

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

const (
	pebbleModule = "github.com/cockroachdb/pebble"
	raftModule   = "github.com/hashicorp/raft"
	boltModule   = "github.com/hashicorp/raft-boltdb"
	grpcModule   = "google.golang.org/grpc"
)

// importRule restricts what some packages may import. If reach is set, the rule also covers what
// they import indirectly through other packages in this module.
type importRule struct {
	why   string
	in    []string // the packages that the rule applies to, including those below them; empty means all
	but   []string // exceptions, including the packages below them
	reach bool
	// Exactly one of never and only is set. Their entries are import paths, which also match
	// everything below them. "std" stands for the standard library. Packages in this module begin with
	// "./", and "." is only the root.
	never []string
	only  []string
}

// importRules has what the floors do not say. floors_test.go checks those.
var importRules = []importRule{
	{
		why: "every call must be correct without upkeep; the status page only prints its verdict",
		but: []string{".", "internal/upkeep", "statuspage"}, never: []string{"./internal/upkeep"},
	},
	{
		why: "upkeep watches over the member, and knows no remote clients",
		in:  []string{"internal/upkeep"}, never: []string{"./internal/serve"},
	},
	{
		why: "serve gets the store as an interface",
		in:  []string{"internal/serve"}, never: []string{"./store", "./transport"},
	},
	{
		why: "the bridge leads from outside into a DB, so the parts of a member must not need it",
		in:  []string{"internal/member", "internal/serve", "internal/upkeep"}, never: []string{"./internal/bridge"},
	},
	{
		why: "the decisions about a member's condition must stay pure functions",
		in:  []string{"internal/member/condition"}, only: []string{"std", "./kv", "./transport/peerpb"},
	},
	{
		why: "the decisions about a member's place must stay pure functions",
		in:  []string{"internal/member/autopilot"}, only: []string{"std", "./kv", "./internal/rpc/peerlist", "./internal/member/timeouts"},
	},
	{
		why: "base knows nothing of raft, gRPC or the state",
		in:  []string{"internal/base"}, only: []string{"std", "./kv", "./internal/base", "golang.org/x/sys", "golang.org/x/text"},
	},
	{
		why: "processes that do not embed the store also use kv, so it must not add dependencies",
		in:  []string{"kv"}, reach: true, only: []string{"std", "./kv", "./tuple", "./internal/base"},
	},
	{
		why: "queues and locks use kvimpl, so it must not add dependencies either",
		in:  []string{"internal/kvimpl"}, reach: true, only: []string{"std", "./kv", "./tuple", "./internal/base"},
	},
	{
		why: "a process that only has a client may encrypt, too",
		in:  []string{"encrypt"}, only: []string{"std", "./kv", "./internal/base/input", "./internal/base/jsonvalue", "./internal/base/sealed"},
	},
	{
		why: "blobs must work with the embedded store and with package client",
		in:  []string{"blob"}, only: []string{"std", "./kv", "./encrypt", "./internal/base/wait"},
	},
	{
		why: "a program that stores no blobs must not link them",
		but: []string{"examples", "tests"}, never: []string{"./blob"},
	},
	{
		why: "a codec needs nothing of the store",
		in:  []string{"protocodec"}, only: []string{"std", "google.golang.org/protobuf"},
	},
	{
		why: "a bucket or a cipher must not need the engine",
		in:  []string{"archive"}, only: []string{"std", "./kv", "./archive"},
	},
	{
		why: "the state machine must not depend on consensus or the network",
		in:  []string{"store"}, but: []string{"store/raftlog", "store/boltlog"}, reach: true,
		never: []string{raftModule, grpcModule, "./transport", "./api"},
	},
	{
		why: "a log store may use raft's interfaces, but neither the network nor the state machine",
		in:  []string{"store/raftlog", "store/boltlog"}, reach: true,
		never: []string{grpcModule, "./transport", "./api", "./internal/command"},
	},
	{
		why:   "only one directory may use the engine, so that it can be replaced",
		but:   []string{"store"},
		never: []string{pebbleModule},
	},
	{
		why:   "only the owners of the state and of the directory may know about format 0",
		but:   []string{"store", "internal/member/datadir"},
		never: []string{"./store/format0"},
	},
	{
		why: "only the store itself, its log and its transport may use raft",
		but: []string{".", "internal/member/consensus", "internal/member/datadir", "internal/member/membership", "internal/member/peer", "internal/upkeep/archiver", "store/raftlog", "store/boltlog", "transport"}, never: []string{raftModule},
	},
	{
		why:   "only boltlog may import raft-boltdb, because applications may have a version that does not build with our raft",
		but:   []string{"store/boltlog", "examples"},
		never: []string{"./store/boltlog", boltModule, "go.etcd.io/bbolt", "github.com/boltdb/bolt"},
	},
	{
		why:   "only package metrics may use Prometheus, because applications may prefer something else",
		but:   []string{"metrics", "examples"},
		never: []string{"github.com/prometheus"},
	},
	{
		why: "a client must link neither the engine nor raft",
		in:  []string{"client"}, reach: true,
		only: []string{"std", "./client", "./kv", "./tuple", "./api", "./internal/rpc", "./internal/kvimpl", "./internal/base", grpcModule, "google.golang.org/protobuf", "google.golang.org/genproto", "golang.org/x/text"},
	},
	{
		why: "locks and elections must work with the embedded store and with package client",
		in:  []string{"concurrency"}, only: []string{"std", "./kv", "./concurrency", "./internal/base/lockkey", "./internal/base/retry", "./internal/base/walk"},
	},
	{
		why: "queues must work with the embedded store and with package client",
		in:  []string{"queue"}, only: []string{"std", "./kv", "./concurrency", "./internal/kvimpl", "./internal/base"},
	},
	{
		why: "the transport must not interpret what it sends",
		in:  []string{"transport"}, reach: true,
		never: []string{pebbleModule, "./store", "./internal/command"},
	},
	{
		why: "package command may only encode and decode",
		in:  []string{"internal/command"}, only: []string{"std", "./kv", "./internal/base/opkind", "./internal/command"},
	},
	{
		why:   "test helpers would add package testing, and its flags, to the application",
		but:   []string{"internal/testkit/appserver", "replkvtest", "store/raftlog/logtest", "internal/testkit/kvtest", "internal/testkit/testcert", "internal/testkit/cluster", "internal/testkit/membucket", "internal/testkit/interrupt", "internal/testkit/stale"},
		never: []string{"testing", "./replkvtest"},
	},
	{
		why:   "the fake network is only for tests",
		but:   []string{"internal/testkit/appserver", "replkvtest", "transport/memnet", "internal/testkit/cluster"},
		never: []string{"./transport/memnet"},
	},
	{
		why:   "clusters whose members crash are only for tests",
		but:   []string{"replkvtest", "internal/testkit/cluster"},
		never: []string{"./internal/testkit/cluster"},
	},
	{
		why:   "expvar and net/http/pprof register themselves globally",
		never: []string{"expvar", "net/http/pprof"},
	},
}

func TestImports(t *testing.T) { report(t, checkImports(repository(t))) }

func checkImports(pkgs []pkg) (complaints []string) {
	for _, rule := range importRules {
		for _, p := range pkgs {
			if len(rule.in) > 0 && !p.in(rule.in...) || p.in(rule.but...) {
				continue
			}
			complaints = append(complaints, rule.check(p, pkgs)...)
		}
	}
	return complaints
}

func (r importRule) check(p pkg, pkgs []pkg) (complaints []string) {
	for name, via := range reached(p, pkgs, r.reach) {
		matches := func(entry string) bool { return matchImport(entry, name) }
		if len(r.only) > 0 && !slices.ContainsFunc(r.only, matches) || slices.ContainsFunc(r.never, matches) {
			complaints = append(complaints, fmt.Sprintf("package %s imports %s%s: %s", p.dir, name, via, r.why))
		}
	}
	slices.Sort(complaints)
	return complaints
}

// reached returns p's imports, each with the path that leads to it. If deep is set, they include
// what p imports indirectly through packages in this module.
func reached(p pkg, pkgs []pkg, deep bool) map[string]string {
	out := map[string]string{}
	var visit func(p pkg, via string)
	visit = func(p pkg, via string) {
		for _, name := range p.imports() {
			if _, seen := out[name]; seen {
				continue
			}
			out[name] = via
			for _, q := range pkgs {
				if deep && name == module+"/"+q.dir {
					visit(q, via+" through "+q.dir)
				}
			}
		}
	}
	visit(p, "")
	return out
}

func matchImport(entry, name string) bool {
	if entry == "std" {
		first, _, _ := strings.Cut(name, "/")
		return !strings.Contains(first, ".")
	}
	if entry == "." {
		return name == module
	}
	if rest, ok := strings.CutPrefix(entry, "./"); ok {
		entry = module + "/" + rest
	}
	return name == entry || strings.HasPrefix(name, entry+"/")
}

func TestImportsPlanted(t *testing.T) {
	for _, c := range []struct{ dir, imports, want string }{
		{"kv", "google.golang.org/grpc/codes", "package kv imports google.golang.org/grpc/codes"},
		{"kv", module + "/internal/command", "package kv imports"},
		{"internal/serve/service", module + "/internal/upkeep/integrity", "correct without upkeep"},
		{"internal/upkeep/health", module + "/internal/serve/service", "knows no remote clients"},
		{"internal/serve/service", module + "/store", "serve gets the store"},
		{"internal/member/lease", module + "/internal/bridge", "the bridge leads from outside"},
		{"internal/member/condition", module + "/store", "pure functions"},
		{"internal/base/wait", grpcModule, "base knows nothing"},
		{"store", raftModule, "package store imports " + raftModule},
		{"store/disk", grpcModule, "package store/disk imports"},
		{"store", module + "/helper", "imports " + raftModule + " through helper"},
		{"store/raftlog", grpcModule, "package store/raftlog imports"},
		{"store/raftlog", module + "/internal/command", "neither the network nor the state machine"},
		{".", pebbleModule + "/v2/vfs", "package . imports " + pebbleModule},
		{".", module + "/store/boltlog", "only boltlog may import raft-boltdb"},
		{"store/raftlog", boltModule + "/v2", "only boltlog may import raft-boltdb"},
		{"store/boltlog", grpcModule, "package store/boltlog imports"},
		{"replkvtest", pebbleModule + "/v2/vfs", "package replkvtest imports"},
		{"internal/serve/service", raftModule, "package internal/serve/service imports"},
		{"client", module, "package client imports"},
		{"client", module + "/helper", "imports " + module + "/helper"},
		{"blob", module + "/client", "package blob imports"},
		{".", module + "/blob", "stores no blobs"},
		{"concurrency", module + "/client", "package concurrency imports"},
		{"transport", module + "/store", "package transport imports"},
		{"internal/command", "github.com/x/y", "package internal/command imports"},
		{".", "testing", "package . imports testing"},
		{".", module + "/replkvtest", "package . imports"},
		{"examples/node", module + "/transport/memnet", "fake network"},
		{"store", module + "/internal/testkit/cluster", "for tests"},
		{".", "github.com/prometheus/client_golang/prometheus", "package . imports github.com/prometheus"},
		{"metrics", "expvar", "package metrics imports expvar"},
	} {
		pkgs := []pkg{
			planted(t, c.dir, "package p\nimport _ \""+c.imports+"\"\n"),
			planted(t, "helper", "package helper\nimport _ \""+raftModule+"\"\n"),
		}
		wantComplaint(t, checkImports(pkgs), c.want)
	}
	fine := planted(t, "store/raftlog", "package raftlog\nimport _ \""+raftModule+"\"\nimport _ \""+pebbleModule+"/v2\"\n")
	report(t, checkImports([]pkg{fine}))
}

// TestImportRulesApply checks that each rule still applies to at least one package, in case a
// directory was renamed.
func TestImportRulesApply(t *testing.T) {
	sweep.Heavy(t)
	pkgs := repository(t)
	for _, rule := range importRules {
		for _, d := range rule.in {
			if !slices.ContainsFunc(pkgs, func(p pkg) bool { return p.in(d) }) {
				t.Errorf("a rule applies to package %s, which does not exist", d)
			}
		}
	}
}
