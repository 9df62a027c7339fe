package lint

import (
	"fmt"
	"go/ast"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// free lists the packages that the rules in forbidden do not apply to. Programs own their process,
// and a test suite may panic on purpose.
var free = []string{"cmd", "examples", "bench", "tools", "internal/testkit/kvtest"}

// forbidden lists the calls and variables that library code must not use, by import path and a
// pattern for the name. The path "" stands for builtins.
var forbidden = []struct {
	path, names, why string
}{
	{"", "panic", "a panic would end the application: return an error"},
	{"", "print|println", "a library must not print: use Config.Logger"},
	{"fmt", "Print|Printf|Println", "a library must not print: use Config.Logger"},
	{"os", "Exit", "a library must not exit the process"},
	{"os", "Stdout|Stderr|Stdin", "the standard streams belong to the application"},
	{"syscall", "Exit|Kill", "a library must not exit the process"},
	{"log", "Fatal.*|Panic.*", "a library must not exit the process"},
	{"log", "Print.*|Output|Default|SetOutput|SetFlags|SetPrefix", "the global logger belongs to the application: use Config.Logger"},
	{"log/slog", "Debug|Info|Warn|Error|Default|SetDefault|(Debug|Info|Warn|Error)Context", "the global logger belongs to the application: use Config.Logger"},
	{"time", "Sleep", "time.Sleep ignores the ctx: use select"},
	{"os/signal", ".*", "signals belong to the application"},
	{"flag", ".*", "command line flags belong to the application"},
	{"net/http", "Handle|HandleFunc|DefaultServeMux", "a process may have two stores: do not use global registries"},
	{"github.com/prometheus/client_golang/prometheus", "MustRegister|Register|DefaultRegisterer|DefaultGatherer", "a process may have two stores: do not use global registries"},
	{"github.com/hashicorp/go-metrics", "NewGlobal", "a process may have two stores: do not use global registries"},
}

func TestCalls(t *testing.T) {
	sweep.Heavy(t)
	for _, p := range repository(t) {
		report(t, checkCalls(p))
	}
}

// checkCalls looks for uses of forbidden names. It cannot tell when a local name shadows a builtin
// or a package, so such variables must be renamed.
func checkCalls(p pkg) (complaints []string) {
	if p.in(free...) {
		return nil
	}
	for _, f := range p.files {
		if ast.IsGenerated(f) {
			continue
		}
		names := importNames(f)
		ast.Inspect(f, func(n ast.Node) bool {
			from, name := used(n, names)
			if from == "log/slog" && name == "Error" && p.in("queue") && filepath.Base(p.fset.Position(n.Pos()).Filename) == "log.go" {
				return true // a queue has no logger, and docs/guarantees.md names this use
			}
			for _, rule := range forbidden {
				if name != "" && rule.path == from && regexp.MustCompile(`^(`+rule.names+`)$`).MatchString(name) {
					complaints = append(complaints, fmt.Sprintf("%s: %s: %s", p.fset.Position(n.Pos()), path.Base(from)+"."+name, rule.why))
				}
			}
			return true
		})
		complaints = append(complaints, dotImports(p, f)...)
	}
	return complaints
}

// used returns the import path and the name that n refers to. n may be a qualified name or a call
// to a builtin.
func used(n ast.Node, names map[string]string) (from, name string) {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		if x, ok := n.X.(*ast.Ident); ok && names[x.Name] != "" {
			return names[x.Name], n.Sel.Name
		}
	case *ast.CallExpr:
		if x, ok := n.Fun.(*ast.Ident); ok {
			return "", x.Name
		}
	}
	return "", ""
}

var majorVersion = regexp.MustCompile(`^v[0-9]+$`)

// importNames maps the names of a file's imports to their paths.
func importNames(f *ast.File) map[string]string {
	out := map[string]string{}
	for _, i := range f.Imports {
		from, err := strconv.Unquote(i.Path.Value)
		if err != nil {
			continue
		}
		name := path.Base(from)
		if majorVersion.MatchString(name) {
			name = path.Base(path.Dir(from))
		}
		if i.Name != nil {
			name = i.Name.Name
		}
		out[name] = from
	}
	return out
}

// dotImports reports dot imports, because they hide which package a name comes from.
func dotImports(p pkg, f *ast.File) (complaints []string) {
	for _, i := range f.Imports {
		if i.Name != nil && i.Name.Name == "." {
			complaints = append(complaints, fmt.Sprintf("%s: dot import", p.fset.Position(i.Pos())))
		}
	}
	return complaints
}

func TestCallsPlanted(t *testing.T) {
	for _, c := range []struct{ imports, stmt, want string }{
		{"", `panic("no")`, "panic"},
		{"", `println("no")`, "println"},
		{"fmt", `fmt.Printf("no")`, "fmt.Printf"},
		{"os", `os.Exit(1)`, "os.Exit"},
		{"os", `_ = os.Stderr`, "os.Stderr"},
		{"log", `log.Fatalf("no")`, "log.Fatalf"},
		{"log", `log.Println("no")`, "log.Println"},
		{"log/slog", `slog.Info("no")`, "slog.Info"},
		{"time", `time.Sleep(1)`, "time.Sleep"},
		{"os/signal", `signal.Notify(nil)`, "signal.Notify"},
		{"flag", `flag.Parse()`, "flag.Parse"},
		{"net/http", `http.Handle("/", nil)`, "http.Handle"},
		{"github.com/prometheus/client_golang/prometheus", `prometheus.MustRegister()`, "prometheus.MustRegister"},
	} {
		imports := ""
		if c.imports != "" {
			imports = fmt.Sprintf("import %q\n", c.imports)
		}
		src := "package p\n" + imports + "func f() {\n" + c.stmt + "\n}\n"
		wantComplaint(t, checkCalls(planted(t, "planted", src)), c.want)
		report(t, checkCalls(planted(t, "cmd/planted", src)))
		report(t, checkCalls(planted(t, "planted", "// Code generated by hand. DO NOT EDIT.\n\n"+src)))
	}
	renamed := planted(t, "planted", "package p\nimport quit \"os\"\nfunc f() { quit.Exit(1) }\n")
	wantComplaint(t, checkCalls(renamed), "os.Exit")
	wantComplaint(t, checkCalls(planted(t, "planted", "package p\nimport . \"os\"\n")), "dot import")
	report(t, checkCalls(planted(t, "planted", "package p\nimport \"fmt\"\nfunc f() string { return fmt.Sprint(1) }\n")))
}
