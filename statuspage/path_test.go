package statuspage

import (
	"strings"
	"testing"
)

func TestPathOfDeepKeyIsCheap(t *testing.T) {
	p := &keysPage{Key: strings.Repeat("/", 10_000)}
	if n := testing.AllocsPerRun(100, func() { p.Path() }); n > 100 || len(p.Path()) != 16 {
		t.Errorf("%v allocations for %d folders", n, len(p.Path()))
	}
}
