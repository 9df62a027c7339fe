package replkv

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// TestDefaultCacheBytes checks that the caches do not take memory that GOMEMLIMIT reserves for the
// Go heap.
func TestDefaultCacheBytes(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 50))
	const low, high = 128 << 20, 4 << 30
	if n := defaultCacheBytes(); n != low {
		t.Errorf("no memory is left, but CacheBytes is %d", n)
	}
	debug.SetMemoryLimit(math.MaxInt64)
	if n := defaultCacheBytes(); n < low || n > high {
		t.Errorf("CacheBytes is %d without a limit", n)
	}
}

func TestValidate(t *testing.T) {
	cfg := Config{Dir: filepath.Join(t.TempDir(), "data"), Peers: "a=127.0.0.1:1", Secret: strings.Repeat("x", 32)}
	if err := cfg.Validate(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(cfg.Dir); err == nil {
		t.Error("Validate has created the directory")
	}
	cfg.RefusedCredentials = filepath.Join(cfg.Dir, "missing")
	if err := cfg.Validate(); !errors.Is(err, ErrInvalidConfig) {
		t.Errorf("with a missing file: %v", err)
	}
}
