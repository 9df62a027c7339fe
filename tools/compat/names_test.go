package main

import (
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/tools/internal/repo"
)

// wantNames checks which names the changelog needs for the breaks. An empty name stands for a break
// that no entry allows.
func wantNames(t *testing.T, breaks []change, want ...string) {
	t.Helper()
	var got []string
	for _, b := range breaks {
		got = append(got, b.name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(slices.Compact(got), want) {
		t.Errorf("got the breaks %q, want the names %q", breaks, want)
	}
}

// without removes the parts from source.
func without(t *testing.T, source string, parts ...string) string {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(source, part) {
			t.Fatalf("the source does not contain %q", part)
		}
		source = strings.ReplaceAll(source, part, "")
	}
	return source
}

// treeWith returns a directory that contains one file.
func treeWith(t *testing.T, name, content string) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

func protoSurface(t *testing.T, name, source string) surface {
	t.Helper()
	f := facts{}
	p, err := protoFacts(treeWith(t, name, protoHead+source), f)
	if err != nil {
		t.Fatal(err)
	}
	return surface{facts: f, protocols: p}
}

func TestPromised(t *testing.T) {
	for _, dir := range []string{repo.Library, "kv", "api/replkv/v1", "contrib/scs/store", "storage", "store/boltlog", "store/raftlog/logtest", "transport/memnet"} {
		if !promised(dir) {
			t.Errorf("%s is not compared", dir)
		}
	}
	for _, dir := range []string{"store", "store/raftlog", "store/disk/faultfs", "transport", "transport/peerpb", "internal/bridge", "etcd/internal/roster", "examples/node"} {
		if promised(dir) {
			t.Errorf("%s is compared", dir)
		}
	}
}

func TestGoNames(t *testing.T) {
	const source = `package p
		type DB struct{ Dir string; base }
		func (*DB) Get() {}
		type base struct{}
		func (base) Close() {}
		type Table[K, V any] struct{}
		func (*Table[K, V]) Set(int) {}
		func Open() {}
	`
	for part, name := range map[string]string{
		"func Open() {}":         "p.Open",
		"Dir string;":            "p.DB.Dir",
		"func (*DB) Get() {}":    "p.DB.Get",
		"func (base) Close() {}": "p.DB.Close",
		"int":                    "p.Table.Set",
	} {
		wantNames(t, apiBreaks(typeCheck(t, source), typeCheck(t, without(t, source, part)), nil), name)
	}
	set := packageSet{
		"a.io/m":      types.NewPackage("a.io/m", "m"),
		"a.io/m/kv":   types.NewPackage("a.io/m/kv", "kv"),
		"a.io/m/x/s3": types.NewPackage("a.io/m/x/s3", "s3"),
		"a.io/m/y/s3": types.NewPackage("a.io/m/y/s3", "s3"),
	}
	for object, want := range map[string]string{
		"./kv.(*Tx).Get":                     "kv.Tx.Get",
		"a.io/m/kv.KV.Get":                   "kv.KV.Get",
		"a.io/m/kv.KV.Get, method set of *T": "m.T.Get",
		"./x/s3.Bucket.Get":                  "a.io/m/x/s3.Bucket.Get",
	} {
		if got := goName(set, "a.io/m", object); got != want {
			t.Errorf("%s has the name %s, want %s", object, got, want)
		}
	}
	wantNames(t, apiBreaks(packageSet{"a.io/m/kv": set["a.io/m/kv"]}, nil, nil), "a.io/m/kv")
}

func TestGeneratedNames(t *testing.T) {
	const (
		rpc     = "rpc Compact(Op) returns (Op);"
		field   = "bool by_age = 2;"
		message = "message Old { bool a = 1; enum E { X = 0; } }"
		proto   = "package v1; service KV { " + rpc + " rpc CompactAll(Op) returns (Op); } message Op { oneof kind { bool by_age_too = 1; " + field + " } } " + message

		ofRPC     = "const KV_Compact_FullMethodName = 1; func (UnimplementedKVServer) Compact() {};"
		ofField   = "type Op_ByAge struct{}; func (*Op) GetByAge() {};"
		ofMessage = "type Old struct{}; type Old_E int; const Old_X = 0; var Old_E_name int;"
		similar   = "const KV_CompactAll_FullMethodName = 2; type Op_ByAgeToo struct{}; func Compact() {};"
		code      = "package p; type Op struct{}; type UnimplementedKVServer struct{};" + ofRPC + ofField + ofMessage + similar
	)
	version := func(proto, code string) surface {
		s := protoSurface(t, "api/a.proto", proto)
		s.packages = typeCheck(t, code)
		return s
	}
	old := version(proto, code)
	wantNames(t, compare(old, version(without(t, proto, rpc, field, message), without(t, code, ofRPC, ofField, ofMessage))),
		"v1.KV.Compact", "v1.Op.by_age", "v1.Old")
	wantNames(t, compare(old, version(without(t, proto, rpc, field), without(t, code, ofRPC, ofField, similar))),
		"v1.KV.Compact", "v1.Op.by_age", "p.KV_CompactAll_FullMethodName", "p.Op_ByAgeToo", "p.Compact")
	wantNames(t, compare(old, version(proto, without(t, code, ofField))), "p.Op_ByAge", "p.Op.GetByAge")
}

func TestPeerProtocol(t *testing.T) {
	const source = "service P { rpc Hello(M) returns (M); } enum K { A = 0; B = 1; } message M { bool founding = 1; K kind = 2; N n = 3; } message N { bool x = 1; }"
	old := protoSurface(t, peerDir+"/peer.proto", source)
	for _, c := range []struct {
		from string
		to   string
		want []string
	}{
		{"bool founding = 1;", "reserved 1;", nil},
		{"bool founding = 1;", "bool founding = 1; bool more = 4;", nil},
		{"N n = 3; } message N { bool x = 1; }", "reserved 3 to max; }", nil},
		{"bool founding = 1;", "", []string{""}},
		{"bool founding = 1;", "reserved 4;", []string{""}},
		{"bool founding", "int32 founding", []string{""}},
		{"founding", "leaving", []string{""}},
		{"bool x", "string x", []string{""}},
		{"returns (M)", "returns (stream M)", []string{""}},
		{"rpc Hello(M) returns (M);", "", []string{"P.Hello"}},
		{"B = 1;", "reserved 1;", []string{"K.B"}},
		{"B = 1;", "", []string{""}},
		{"B = 1;", "C = 1;", []string{""}},
	} {
		t.Run(c.from+" to "+c.to, func(t *testing.T) {
			changed := strings.Replace(source, c.from, c.to, 1)
			if changed == source {
				t.Fatal("the edit changes nothing")
			}
			wantNames(t, compare(old, protoSurface(t, peerDir+"/peer.proto", changed)), c.want...)
		})
	}
}

func TestNamesOfCommands(t *testing.T) {
	const (
		global = "  -e, --endpoints list   members\n"
		local  = "      --ttl time   a TTL\n"
		listed = "  set   Write a key\n"
		root   = "Usage:\n  c\n\nKeys:\n" + listed + "\nFlags:\n  -h, --help   help\n" + global
		set    = "Usage:\n  c set\n\nAliases:\n  set, put\n\nFlags:\n  -h, --help   help\n" + local + "\nGlobal Flags:\n" + global
	)
	read := func(helps ...string) facts {
		f := facts{}
		for i, help := range helps {
			if _, err := parseHelp([]string{"c", "c set"}[i], help, f); err != nil {
				t.Fatal(err)
			}
		}
		return f
	}
	old := read(root, set)
	wantNames(t, missing(old, read(root, without(t, set, local))), "c set --ttl")
	wantNames(t, missing(old, read(root, without(t, set, "Aliases:\n  set, put\n"))), "c put")
	wantNames(t, missing(old, read(root, without(t, set, global))), "c set --endpoints")
	wantNames(t, missing(old, read(without(t, root, global), without(t, set, global))), "c --endpoints")
	wantNames(t, missing(old, read(strings.Replace(root, "-e,", "   ", 1), strings.Replace(set, "-e,", "   ", 1))), "c -e")
	wantNames(t, missing(old, read(without(t, root, listed))), "c set")

	codes := byFacts(t, "main.go", func(dir, _ string, f facts) error { return exitConstants(dir, "c", f) })
	wantNames(t, codes("package main; const exitUsage = 3", "package main; const exitUsage = 2"), "c exit code 3")
}

func TestNamesOfMetrics(t *testing.T) {
	const (
		keys   = `Desc{fqName: "keys", help: "", constLabels: {member="a"}, variableLabels: {}}` + "\n"
		source = keys + `Desc{fqName: "calls", help: "", constLabels: {member="a"}, variableLabels: {kind}}`
	)
	compare := byFacts(t, "metrics", func(_, out string, f facts) error { return parseMetrics(out, f) })
	wantNames(t, compare(source, without(t, source, keys)), "keys")
	wantNames(t, compare(source, without(t, source, "kind")), "calls{kind}")
}
