package disk

import (
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Mem is a file system in memory that keeps track of what has been synced.
type Mem = vfs.MemFS

// NewMem returns an empty file system that supports Crash.
func NewMem() *Mem { return vfs.NewCrashableMem() }

// Crash returns a copy of fs as it would be after a power failure. It contains everything that has
// been synced, and a pseudo-random selection of the rest that depends on seed. Later writes to fs
// do not affect the copy. Crash waits for a moment in which no write is in progress.
func Crash(fs *Mem, seed uint64) *Mem {
	rng := rand.New(rand.NewPCG(seed, 0))
	return CrashWith(fs, vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
}

// CrashHard is like Crash, but the copy contains only what has been synced.
func CrashHard(fs *Mem) *Mem { return CrashWith(fs, vfs.CrashCloneCfg{}) }
