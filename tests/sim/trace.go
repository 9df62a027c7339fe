package sim

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"
)

// tracing reports whether to print a hash of what happened in a run. With package overlay, the hash
// is the same every time.
func tracing() bool { return os.Getenv("REPLKV_SIM_TRACE") != "" }

// trace prints a hash of everything that happened, including the order and the times.
func (r *run) trace(t *testing.T) {
	h := sha256.New()
	for _, l := range r.log.lines {
		fmt.Fprintln(h, l.at, l)
	}
	ops := 0
	if r.load != nil {
		ops = r.load.WriteHistory(h)
	}
	t.Logf("TRACE seed %d: %x, %d lines, %d operations", r.cfg.Seed, h.Sum(nil)[:16], len(r.log.lines), ops)
}
