// Package overlay makes testing/synctest bubbles deterministic: the same program with the same seed
// executes the same steps. It patches copies of some files in the standard library, which go build
// then uses instead of the originals (-overlay). The installed toolchain is not modified.
//
// A bubble's clock is virtual, but several things still differ between runs: which goroutine runs
// next, which ready case a select takes, which of two simultaneous timers fires first, the
// iteration order of maps, and crypto/rand. The patches take all of this randomness from a single
// stream of numbers per bubble. They also prevent the runtime from preempting goroutines based on
// real time. Finally, anything that depends on real time, threads, or the time at which packages
// were initialized is kept off the heap. Otherwise, addresses would differ, and so would the
// iteration order of maps whose keys are pointers.
//
// The program must run on a single processor. Garbage collection must be off, because the scheduler
// would run the collector's workers between other goroutines (see Env). It also needs the same
// environment and arguments in every run.
//
// Each patch contains the text that it replaces, which must occur exactly once. If it does not,
// because the Go version is different, Write returns ErrVersion, and the caller continues without
// the overlay.
package overlay
