package statuspage

import (
	"strings"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

func TestPathOfDeepKeyIsCheap(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	p := &form{Key: strings.Repeat("/", 10_000)}
	if n := testing.AllocsPerRun(100, func() { p.Path() }); n > 100 || len(p.Path()) != 16 {
		t.Errorf("%v allocations for %d folders", n, len(p.Path()))
	}
}
