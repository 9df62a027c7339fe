package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// edit is a planted change. want is part of the complaint, or "" if the change is compatible.
type edit struct{ from, to, want string }

// tryEdits makes each edit to source, and checks the complaints of compare.
func tryEdits(t *testing.T, source string, edits []edit, compare func(old, now string) []change) {
	t.Helper()
	for _, e := range edits {
		if !strings.Contains(source, e.from) {
			t.Fatalf("the source does not contain %q", e.from)
		}
		got := strings.Join(reconcile(compare(source, strings.Replace(source, e.from, e.to, 1)), nil), "\n")
		if (got == "") != (e.want == "") || !strings.Contains(got, e.want) {
			t.Errorf("%q changed to %q: got %q, want %q", e.from, e.to, got, e.want)
		}
	}
}

// byFacts compares the facts that collect finds in a file with the given name.
func byFacts(t *testing.T, name string, collect func(dir, source string, f facts) error) func(old, now string) []change {
	read := func(source string) facts {
		dir, f := t.TempDir(), facts{}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := collect(dir, source, f); err != nil {
			t.Fatal(err)
		}
		return f
	}
	return func(old, now string) []change { return missing(read(old), read(now)) }
}

// typeCheck returns the package in source. Its path is its name.
func typeCheck(t *testing.T, source string) packageSet {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "p.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	p, err := new(types.Config).Check(file.Name.Name, fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return packageSet{p.Path(): p}
}

func TestAPI(t *testing.T) {
	tryEdits(t, "package p; func Open() {}; type KV interface{ Set() }; type KVClient interface{ Get() }", []edit{
		{"func Open() {};", "", "Open: removed"},
		{"Open()", "Open(int)", "Open: changed"},
		{"package p", "package q", "package removed"},
		{"Set()", "Set(); Compact()", "KV.Compact: added"},
		{"Get()", "Get(); Other()", "KVClient.Other: added"},
		{"Get()", "Get(int)", "KVClient.Get: changed"},
		{"Get()", "Get(); Compact()", ""},
		{"func Open() {};", "func Open() {}; func Close() {};", ""},
	}, func(old, now string) []change {
		return apiBreaks(typeCheck(t, old), typeCheck(t, now), map[string]bool{"p.KVClient.Get": true, "p.KVClient.Compact": true})
	})
}

const protoHead = `syntax = "proto3"; option go_package = "example.com/p"; `

func TestProtos(t *testing.T) {
	tryEdits(t, protoHead+`service S { rpc Get(M) returns (M); } message M { bytes key = 1; enum E { A = 0; B = 1; } }`, []edit{
		{"rpc Get(M) returns (M);", "", "rpc S.Get"},
		{"returns (M)", "returns (stream M)", "rpc S.Get"},
		{"bytes key = 1;", "", "field M.key"},
		{"key = 1", "key = 2", "field M.key"},
		{"bytes key", "repeated bytes key", "field M.key"},
		{"bytes key", "string key", "field M.key"},
		{"B = 1;", "", "value M.E.B"},
		{"key = 1;", "key = 1 [deprecated = true]; int64 more = 2;", ""},
	}, byFacts(t, "a.proto", func(dir, _ string, f facts) error {
		_, err := protoFacts(dir, f)
		return err
	}))
}

func TestHelp(t *testing.T) {
	compare := byFacts(t, "help", func(_, help string, f facts) error {
		_, err := parseHelp("c", help, f)
		return err
	})
	tryEdits(t, `Text:
  about it

Usage:
  c [command]

Keys:
  get         Read a key

Flags:
  -h, --help       help for c
      --dir path   a directory
`, []edit{
		{"  get         Read a key\n", "", "command c get"},
		{"      --dir path   a directory\n", "", "flag c --dir VALUE"},
		{"--dir path ", "--dir      ", "flag c --dir VALUE"},
		{"-h, ", "    ", "flag c -h for --help"},
		{"--dir path   a directory", "--dir file   Deprecated: use --data\n      --data file  a directory", ""},
		{"about it", "something else", ""},
	}, compare)
	tryEdits(t, "Usage of c:\n  -name string\n    \ta name\n  -version\n    \tprint it\n", []edit{
		{"-name", "-id", "flag c --name VALUE"},
		{"a name", "the name", ""},
	}, compare)
}

func TestExitConstants(t *testing.T) {
	tryEdits(t, "package main; const (exitFailed = 1; exitUsage = 3; other = 4)", []edit{
		{"exitUsage = 3", "exitUsage = 2", "exitUsage = 3"},
		{"exitUsage = 3;", "", "exitUsage = 3"},
		{"other = 4", "exitOther = 5", ""},
	}, byFacts(t, "main.go", func(dir, _ string, f facts) error { return exitConstants(dir, "c", f) }))
}

func TestOnlyMoved(t *testing.T) {
	const old = "Claim.Starts: changed from []m/internal/command.Start to "
	for now, want := range map[string]bool{
		"[]m/internal/codec/command.Start": true,
		"[]m/internal/codec/command.Begin": false,
		"[]m/internal/codec/entry.Start":   false,
		"m/internal/codec/command.Start":   false,
		"[]m/codec/command.Start":          false,
	} {
		if got := onlyMoved(old + now); got != want {
			t.Errorf("to %s: %v, want %v", now, got, want)
		}
	}
}
