package lint

import (
	"go/ast"
	"strings"
	"testing"
)

// A yield waits behind the whole application. Only a goroutine that cannot go on before another has
// run may do that.
func TestYieldsGoThroughBusy(t *testing.T) {
	for _, p := range repository(t) {
		if p.in("internal/base/busy", "store/disk", "internal/testkit", "tests", "examples") {
			continue
		}
		for _, f := range p.files {
			for n := range ast.Preorder(f) {
				if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Gosched" {
					if at := p.fset.Position(s.Pos()); p.dir != "store" || !strings.HasSuffix(at.Filename, "placeholder.go") {
						t.Errorf("%v: use busy.Yield", at)
					}
				}
			}
		}
	}
}
