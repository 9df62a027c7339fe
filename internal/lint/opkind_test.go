package lint

import (
	"go/ast"
	"strconv"
	"testing"

	"github.com/replkv/replkv/internal/base/opkind"
)

// TestEveryKindHasARow finds the constants of both enumerations in the source, so that a new one
// cannot be forgotten.
func TestEveryKindHasARow(t *testing.T) {
	pkgs := repository(t)
	for _, c := range []struct {
		dir, typ, prefix string
		row              func(uint8) *opkind.Row
	}{{"kv", "OpKind", "Op", opkind.OfStep[uint8]}, {"internal/command", "Kind", "", opkind.OfCommand[uint8]}} {
		names := constantsOf(t, pkgs, c.dir, c.typ)
		for n := range 256 {
			switch row, name := c.row(uint8(n)), names[n]; {
			case name != "" && c.prefix+row.Name != name:
				t.Errorf("%s in %s has the number %d, which needs a row of that name in internal/base/opkind", name, c.dir, n)
			case name == "" && row.Known():
				t.Errorf("the row %s has the number %d, but %s has no such %s", row.Name, n, c.dir, c.typ)
			}
		}
	}
}

// constantsOf returns the names of a type's constants by their numbers.
func constantsOf(t *testing.T, pkgs []pkg, dir, typ string) map[int]string {
	names := map[int]string{}
	for _, p := range pkgs {
		for _, f := range p.files {
			ast.Inspect(f, func(n ast.Node) bool {
				if spec, ok := n.(*ast.ValueSpec); ok && p.dir == dir && len(spec.Values) == 1 {
					if id, ok := spec.Type.(*ast.Ident); ok && id.Name == typ {
						number, ok := spec.Values[0].(*ast.BasicLit)
						if !ok {
							t.Fatalf("%s is part of the format, so write its number", spec.Names[0])
						}
						i, _ := strconv.Atoi(number.Value)
						names[i] = spec.Names[0].Name
					}
				}
				return p.dir == dir
			})
		}
	}
	return names
}
