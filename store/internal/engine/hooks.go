package engine

import (
	"sync/atomic"

	"github.com/replkv/replkv/store/disk"
)

// TestHooks gives the tests of package store access to an engine's internals. Other code must not
// use it.
type TestHooks struct {
	Depth          *atomic.Int32   // number of sublevels in level 0
	Refs           *atomic.Int64   // number of references
	Failed         <-chan struct{} // closed once the engine has failed
	Closed         <-chan struct{} // closed once the database has been closed
	Scheduler      *disk.Scheduler
	Measure        func() // what Pebble calls after each flush and compaction
	FileSize       func(name string) int64
	VerifyManifest func() error
}

// TestHooks returns the hooks of an open engine.
func (e *Engine) TestHooks() TestHooks {
	return TestHooks{Depth: &e.depth, Refs: &e.refs, Failed: e.failed.ch, Closed: e.closed, Scheduler: e.scheduler,
		Measure: e.measure, FileSize: e.files.size, VerifyManifest: e.manifestSums.verify}
}
