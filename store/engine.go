package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/oserr"
	"github.com/replkv/replkv/store/internal/row"
)

// engine is an open Pebble database. Readers hold references to it, so that Install can replace the
// engine without waiting for them. Pebble panics if it is used after Close.
type engine struct {
	db      *pebble.DB
	dir     string
	refs    atomic.Int64 // invariant: the db is open while refs > 0
	closing func()       // aborts compactions, which can take a long time
	// closed is closed once db has been closed. closeErr is valid from then on.
	closed       chan struct{}
	closeErr     error
	onClose      func() // runs after db has been closed
	stalled      atomic.Bool
	swept        atomic.Int64    // revision up to which history has been removed
	depth        atomic.Int32    // number of sublevels in level 0
	live         atomic.Int64    // size of the files that contain the current data
	due          atomic.Bool     // whether the two fields above are about to be updated
	measuring    sync.Mutex      // prevents an older measurement from replacing a newer one
	flattened    pebble.TableNum // the table that flatten chose last; guarded by measuring
	tables       atomic.Int64    // number of tables created by flushes and compactions since the engine was opened
	failed       *engineFailure
	files        *meter
	manifestSums *manifestSums
	index        *index
	scheduler    *disk.Scheduler
	// removing is the revision up to which history has been or is being removed. It is set before the
	// first removal commits. A reader that loads it after taking a snapshot therefore knows what may
	// be missing from the snapshot.
	removing atomic.Int64

	damage, refusal, halt atomic.Pointer[error] // see Store.Damage, Store.Refuse and ErrHalted
	standIn               bool                  // see OpenStandIn
	links                 links
	leaseHashes           leaseHashes
}

// engineFailure records that Pebble cannot continue. Pebble expects the process to exit, but only
// the member stops. The engine cannot be closed, because Pebble would wait for the failed work.
type engineFailure struct {
	report func(error)
	once   sync.Once
	err    error         // the first error; set before ch is closed
	ch     chan struct{} // closed on the first error
}

func (f *engineFailure) set(err error) {
	f.once.Do(func() {
		f.err = err
		close(f.ch)
	})
	f.report(f.err)
}

// park reports err and never returns. Readers hang if the caller holds Pebble's mutex.
func (f *engineFailure) park(err error) {
	f.set(err)
	select {}
}

// formatVersion is pinned, because FormatNewest changes when Pebble is updated, and a store cannot
// be downgraded.
const formatVersion = pebble.FormatValueSeparation

// openEngine opens the engine in dir. It calls report if the engine fails or finds damaged data.
func openEngine(dir string, o Options, readOnly bool, report func(*engine, error)) (*engine, error) {
	tuneMalloc()
	files, err := newMeter(o.FS, dir)
	if err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	e := &engine{dir: dir, closed: make(chan struct{}), files: files, scheduler: disk.NewScheduler(),
		manifestSums: &manifestSums{FS: files, dir: dir, files: map[string]written{}}}
	fail := func(err error) { report(e, err) }
	failed := &engineFailure{report: fail, ch: make(chan struct{})}
	fs, opened, damaged, closing := disk.ForEngine(e.manifestSums, dir, failed.ch, func(err error) { failed.park(fmt.Errorf("state: %w", err)) })
	work := newBackground(e.scheduler, o.OnBackground)
	e.failed, e.closing = failed, func() { closing(); work.close() }
	opts := &pebble.Options{
		FS:                 fs,
		FormatMajorVersion: formatVersion,
		DisableWAL:         true, // the raft log serves as the write-ahead log
		ReadOnly:           readOnly,
		CacheSize:          min(o.CacheBytes/4, max(32<<20, o.CacheBytes/8)),
		MemTableSize:       uint64(o.MemTableBytes),
		// Each flush and compaction adds to the manifest, and Open reads all of it. Pebble lets it grow beyond
		// this size if it lists many files.
		MaxManifestFileSize:         1 << 20,
		MemTableStopWritesThreshold: 8, // absorbs a slow flush, which does not depend on the size of the state
		// With a threshold of 4, compactions of level 0 were smaller but twice as frequent, and the p99
		// latency of Sets under full load was 50% higher. Thanks to the filters, Gets are still cheap
		// with a threshold of 16.
		L0CompactionThreshold: 16,
		// Write a single table per flush and span instead of several 2 MiB ones. The next level has small
		// tables, because Pebble adds tables to a compaction of level 0 until it reaches 25 times their
		// size. It would thus rewrite the tables of changes, which it can otherwise move. Pebble doubles the
		// size for each further level, so the tables grow with the state.
		TargetFileSizes: [7]int64{16 << 20, 256 << 10, 4 << 20},
		// Apply blocks when level 0 reaches this depth. Well before that, leaders slow down their writes
		// (see Pressure).
		L0StopWritesThreshold: stopDepth,
		// Allow a second compaction if level 0 is full. Otherwise, apply would have to wait for a
		// compaction of the lower levels.
		CompactionConcurrencyRange: func() (int, int) { return 1, max(2, min(4, runtime.GOMAXPROCS(0)/2)) },
		Logger:                     pebbleLog{log: o.Logger, failed: failed},
	}
	for i := range opts.Levels {
		// With 4 KiB blocks and filters on every level, a point read needs one small block, or none if
		// the key does not exist. Compared to 16 KiB blocks, this increased conditional writes from 43k/s
		// to 63k/s.
		opts.Levels[i].BlockSize = 4 << 10
		opts.Levels[i].FilterPolicy = disk.Yielding(bloom.FilterPolicy(10))
		opts.Levels[i].FilterType = pebble.TableFilter
	}
	opts.Experimental.CompactionScheduler = work
	opts.Experimental.SpanPolicyFunc = e.spanPolicy
	opts.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		// Disable the rewriting of blob files, because Pebble panics if a rewrite is interrupted
		// (blob_rewrite.go).
		return pebble.ValueSeparationPolicy{Enabled: true, MinimumSize: 128, MaxBlobReferenceDepth: 1 << 30, TargetGarbageRatio: 1}
	}
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionFastest })
	var stalled atomic.Pointer[time.Time] // start of the latest stall
	var damage atomic.Pointer[error]
	// A compaction that has found damage can never finish, so a write stall may never end.
	failIfStuck := func() {
		if err := damage.Load(); err != nil && e.stalled.Load() {
			failed.set(*err)
		}
	}
	found := func(err error) {
		damage.CompareAndSwap(nil, &err)
		fail(err)
		failIfStuck()
	}
	opts.EventListener = &pebble.EventListener{
		BackgroundError: func(err error) {
			if errors.Is(err, disk.ErrClosing) {
				return
			}
			if errors.Is(row.AsCorrupt(err), kv.ErrCorrupt) { // DataCorruption does not report every damaged block
				damaged()
				found(fmt.Errorf("state: %w", row.AsCorrupt(err)))
			}
			if calledBy("flush") { // nothing can delay the retry of a flush
				failed.set(fmt.Errorf("state: flush: %w", err))
			}
			if e.hasFailed() { // Pebble would keep retrying without a pause
				o.Logger.Error("state: background operation failed", "error", err)
				runtime.Goexit() // unlike park, this runs the deferred call that unlocks Pebble's mutex
			}
			work.failed(err)
		},
		TableStatsLoaded: func(pebble.TableStatsInfo) { work.note(statisticsFail, nil) },
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			found(fmt.Errorf("%w: state: %s: %w", kv.ErrCorrupt, i.Path, i.Details))
		},
		// Pebble does not report a failed flush to the call that waits for it.
		FlushEnd: func(i pebble.FlushInfo) {
			if isErrno(i.Err) {
				failed.set(fmt.Errorf("state: flush: %w", i.Err))
			}
			e.scheduler.Move(i.Output, e.ordered)
			e.measure()
		},
		// A compaction that fills the disk does not lose any data, and Pebble removes its output. Pebble
		// then retries, with a pause added by package disk.
		CompactionEnd: func(i pebble.CompactionInfo) {
			if isErrno(i.Err) && !oserr.DiskFull(i.Err) {
				failed.set(fmt.Errorf("state: compaction: %w", i.Err))
			}
			work.compacted(i)
			e.measure()
		},
		WriteStallBegin: func(i pebble.WriteStallBeginInfo) {
			began := time.Now()
			stalled.Store(&began)
			e.stalled.Store(true)
			o.Logger.Warn("state: writes are stalled", "reason", i.Reason)
			failIfStuck()
		},
		// A new table is a sign of progress; see Store.Progress.
		TableCreated: func(pebble.TableCreateInfo) { e.tables.Add(1) },
		WriteStallEnd: func() {
			e.stalled.Store(false)
			o.Logger.Info("state: writes resumed", "after", time.Since(*stalled.Load()))
		},
	}
	var db *pebble.DB
	if err := e.whileWell(func() (err error) { db, err = pebble.Open(dir, opts); return err }); err != nil {
		work.close()
		return nil, fmt.Errorf("open state: %w", disk.OpenError(err))
	}
	opened()
	e.db = db
	e.scheduler.Start(db)
	e.refs.Store(1)
	_ = e.measureNow() // if it fails, so will everything else
	return e, nil
}

// spanPolicy returns where a table that begins with key k must end, and how it stores values. Rows
// that are written in order have their own tables, which do not overlap, so that Pebble can move
// them from level to level without rewriting them. This applies to changes and to the lists of
// segments.
//
// Removing history deletes ranges of old rows. If these deletions shared a table with new rows,
// that table would overlap with the entire history, and compactions would rewrite it.
//
// The values of changes are kept in separate blob files, which compactions neither read nor write.
func (e *engine) spanPolicy(k []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if bytes.Compare(k, []byte{row.SpaceChange}) < 0 {
		policy.ValueStoragePolicy = pebble.ValueStorageLowReadLatency
	}
	kept := uint64(e.removing.Load()) + 1
	for _, end := range [...][]byte{{row.SpaceList}, row.NumberKey(row.SpaceList, kept), {row.SpaceKey}, {row.SpaceChange}, row.NumberKey(row.SpaceChange, kept)} {
		if bytes.Compare(k, end) < 0 {
			return policy, end, nil
		}
	}
	return policy, nil, nil
}

// ordered reports whether a table that begins with k contains rows that were written in order.
func (e *engine) ordered(k []byte) bool {
	return (k[0] == row.SpaceChange || k[0] == row.SpaceList) && bytes.Compare(k, row.NumberKey(k[0], uint64(e.removing.Load())+1)) >= 0
}

// isErrno reports whether err comes from the operating system.
func isErrno(err error) bool {
	_, ok := errors.AsType[syscall.Errno](err)
	return ok
}

// flush makes everything that has been committed durable. If rows is true, this includes the rows
// of all keys. Otherwise, load may have to reconstruct some of them. flush does not wait for an
// engine that has failed.
func (e *engine) flush(rows bool) error {
	err := e.whileWell(func() error {
		if rows {
			if err := e.index.write(); err != nil {
				return err
			}
		}
		return e.db.Flush()
	})
	if err != nil {
		return fmt.Errorf("state: flush: %w", err)
	}
	return nil
}

// compact compacts the tables that overlap a range of keys.
func (e *engine) compact(ctx context.Context, from, to []byte) error {
	return row.AsCorrupt(e.whileWell(func() error { return e.scheduler.Compact(ctx, from, to) }))
}

// checkpoint hard-links the engine's files into dir. It recovers from the panic that Pebble raises
// if dir cannot be synced.
func (e *engine) checkpoint(dir string) error {
	return e.whileWell(func() (err error) {
		defer func() {
			if p := recover(); p != nil {
				cause, ok := p.(error)
				if !ok {
					cause = fmt.Errorf("%v", p)
				}
				err = fmt.Errorf("panic: %w", cause)
			}
		}()
		if err := e.manifestSums.verify(); err != nil {
			return err
		}
		return row.AsCorrupt(e.db.Checkpoint(dir))
	})
}

// whileWell runs fn, but stops waiting for it once the engine has failed, because a parked
// goroutine may hold the lock of Pebble's manifest forever.
func (e *engine) whileWell(fn func() error) error {
	done := make(chan error, 1)
	go func() { done <- fn() }()
	select {
	case err := <-done:
		return err
	case <-e.failed.ch:
		return e.failed.err
	}
}

// commit commits and closes a batch. The caller must not use b afterwards, even after an error. All
// batches must be committed this way, because a write stall never ends once the engine has failed.
func (e *engine) commit(b *pebble.Batch) error {
	return e.whileWell(func() error {
		return errors.Join(b.Commit(pebble.NoSync), b.Close()) // explicit, because nil means Sync
	})
}

// hasFailed reports whether the engine has failed, in which case it cannot be closed.
func (e *engine) hasFailed() bool {
	select {
	case <-e.failed.ch:
		return true
	default:
		return false
	}
}

// tryAcquire acquires a reference. It returns false if the engine is closing or closed.
func (e *engine) tryAcquire() bool {
	for {
		n := e.refs.Load()
		if n == 0 {
			return false
		}
		if e.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// release releases a reference. Releasing the last one closes db.
func (e *engine) release() {
	if e.refs.Add(-1) > 0 {
		return
	}
	if e.hasFailed() {
		e.closeErr = fmt.Errorf("%w: %w", ErrEngineLeft, e.failed.err)
	} else {
		e.closing()
		e.closeErr = e.whileWell(func() (err error) {
			defer row.Unpanic(&err)
			e.scheduler.Stop()
			return e.db.Close()
		})
	}
	if e.onClose != nil {
		e.onClose()
	}
	close(e.closed)
}

// end closes the engine once its readers have finished, and waits until the directory is unlocked.
func (e *engine) end() error {
	e.release()
	<-e.closed
	return e.closeErr
}

// pebbleLog forwards Pebble's messages to the logger.
type pebbleLog struct {
	log    *slog.Logger
	failed *engineFailure
}

func (l pebbleLog) Infof(string, ...any) {} // too detailed: these messages are about individual files

func (l pebbleLog) Errorf(format string, args ...any) {
	l.log.Error("state: " + fmt.Sprintf(format, args...))
}

// Fatalf must not return.
func (l pebbleLog) Fatalf(format string, args ...any) {
	err := fmt.Errorf("state: "+format, args...)
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			err = fmt.Errorf("state: %w", cause)
		}
	}
	l.failed.park(err)
}
