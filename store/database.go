package store

import (
	"errors"
	"sync/atomic"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/index"
)

// database is an engine with its index, and with what the store knows about this copy of the state.
// Install and Replace swap it as a whole.
type database struct {
	engine.Engine
	index  *index.Index
	origin origin
	memos  atomic.Int64 // how often the memo has been saved
	step   int64        // the unit for the sizes of memtables and compactions on a disk below 2 GiB; 0 on larger disks
	// state is the state as of the newest committed batch. The index's lock guards it: it changes
	// only in the callback of Publish, and views read it in the callback of Admit.
	state State

	damage, refusal, halt atomic.Pointer[error] // see Store.Damage, Store.Refuse and ErrHalted
	placeholder           bool                  // see OpenStandIn
	links                 links
	leaseHashes           leaseHashes
}

// openDatabase opens the engine in dir, without an index. It calls report if the engine fails or
// finds damaged data.
func openDatabase(dir string, o Options, readOnly bool, report func(*database, error)) (*database, error) {
	e := &database{origin: newOrigin()}
	var free func() int64
	if parent, own := o.FS.PathDir(dir), o.Limits; own != nil {
		free = func() int64 { return freeOn(o.FS, parent) - own.Promised.Load() }
		if step := disk.Step(diskOf(o.FS, parent).Total); step < disk.LargestStep {
			e.step, o.MemTableBytes = step, min(o.MemTableBytes, 2*step)
		}
	}
	err := e.Open(dir, engine.Options{FS: o.FS, Logger: o.Logger, CacheBytes: o.CacheBytes, MemTableBytes: o.MemTableBytes, Step: e.step, Free: free,
		ReadOnly: readOnly, NoCompactions: o.passive(), OnBackground: o.OnBackground, OnError: func(err error) { report(e, err) }})
	if err != nil {
		return nil, err
	}
	if err := e.CheckComplete(o.FS); err != nil {
		return nil, errors.Join(err, e.End())
	}
	return e, nil
}

// flushAll is like Flush, but includes the rows of all keys. After Flush, the index may have to
// reconstruct some of them.
func (e *database) flushAll() error { return e.FlushAfter(e.index.Write) }
