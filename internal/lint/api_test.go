package lint

import (
	"flag"
	"fmt"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

var update = flag.Bool("update", false, "write api.txt")

// TestAPI compares the public API with api.txt, so that it cannot change unnoticed.
func TestAPI(t *testing.T) {
	sweep.Heavy(t)
	paths, imports := compiled(t)
	var b strings.Builder
	for _, pkg := range paths {
		if matchImport("./api", pkg) {
			continue // generated; changes are visible in the .proto file
		}
		p, err := imports.Import(pkg)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range describe(p) {
			fmt.Fprintf(&b, "%s: %s\n", strings.TrimPrefix(pkg, path.Dir(module)+"/"), line)
		}
	}
	file := filepath.Join(root, "internal/lint/api.txt")
	if *update {
		if err := os.WriteFile(file, []byte(b.String()), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	want, got := strings.Split(readFile(t, "internal/lint/api.txt"), "\n"), strings.Split(b.String(), "\n")
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("removed from the public API: %s", line)
		}
	}
	for _, line := range got {
		if !slices.Contains(want, line) {
			t.Errorf("new in the public API: %s", line)
		}
	}
	if t.Failed() {
		t.Log("if this is intended, run: go test ./internal/lint -run TestAPI -update")
	}
}

// describe returns a line for each exported object, field and method in p.
func describe(p *types.Package) (lines []string) {
	short := func(other *types.Package) string {
		if other == p {
			return ""
		}
		return other.Name()
	}
	for _, name := range p.Scope().Names() {
		o := p.Scope().Lookup(name)
		if !o.Exported() {
			continue
		}
		switch o := o.(type) {
		case *types.Const:
			lines = append(lines, types.ObjectString(o, short)+" = "+o.Val().ExactString())
		case *types.TypeName:
			if o.IsAlias() {
				lines = append(lines, types.ObjectString(o, short))
				continue
			}
			switch u := o.Type().Underlying().(type) {
			case *types.Struct:
				lines = append(lines, "type "+name+" struct")
				for f := range u.Fields() {
					if f.Exported() {
						lines = append(lines, fmt.Sprintf("type %s struct, %s %s", name, f.Name(), types.TypeString(f.Type(), short)))
					}
				}
			case *types.Interface:
				lines = append(lines, "type "+name+" interface")
				for m := range u.Methods() {
					lines = append(lines, fmt.Sprintf("type %s interface, %s%s", name, m.Name(), strings.TrimPrefix(types.TypeString(m.Type(), short), "func")))
				}
				continue
			default:
				lines = append(lines, types.ObjectString(o, short))
			}
			methods := types.NewMethodSet(types.NewPointer(o.Type()))
			for m := range methods.Methods() {
				if m.Obj().Exported() {
					lines = append(lines, types.SelectionString(m, short))
				}
			}
		default:
			lines = append(lines, types.ObjectString(o, short))
		}
	}
	return lines
}
