package boltlog

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

var (
	_ raftlog.Store          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// Log is raft's log and stable store. It is safe for concurrent use. Writes run one at a time, in
// parallel with reads. After Close, its methods return raftlog.ErrClosed.
type Log struct {
	opts Options
	file *file      // set by Open and never changed
	gate *wait.Gate // counts the calls that are using file

	closeOnce sync.Once
	closeErr  error

	writes sync.Mutex // held by the call that is writing entries

	mu struct { // protects the fields below; never held across a read or write of the file
		sync.Mutex
		// Invariant: both are 0 (the log is empty), or 0 < first <= last, and there are rows for exactly
		// the indexes from first to last, all of them on stable storage.
		first, last uint64
		// end is the offset of the next entry, that is, the last entry's offset plus its size.
		end int64
		// generation counts deletions. An entry that was read under an older generation may have been
		// replaced.
		generation uint64
		failed     error // the first failure, which all later calls return
	}
}

// Open opens the log in the file raft.db in dir, creating both if necessary. It verifies the format
// and the first and last entries. Depending on the cause, an error may wrap kv.ErrDirLocked,
// kv.ErrCorrupt or kv.ErrFormatTooNew. If another program wrote raft.db, Open returns
// kv.ErrCorrupt.
func Open(dir string, o Options) (*Log, error) {
	l := &Log{opts: o.withDefaults(), gate: wait.NewGate()}
	if err := l.open(dir); err != nil {
		return nil, fmt.Errorf("open bolt raft log: %w", err)
	}
	return l, nil
}

func (l *Log) open(dir string) (err error) {
	if err := disk.MkdirAll(disk.Default, dir); err != nil {
		return err
	}
	path := filepath.Join(dir, fileName)
	if err := createFile(path, l.opts.LockTimeout, os.Link); err != nil {
		return err
	}
	if l.file, err = openFile(path, l.opts.LockTimeout); err != nil {
		return err
	}
	// A process that was killed may not have synced its last write, or the name of the file.
	if err = errors.Join(l.file.os.Sync(), disk.SyncDir(disk.Default, dir)); err == nil {
		err = l.load()
	}
	if err != nil {
		l.closeFile() // nothing has been written, so an error does not matter
		return err
	}
	return nil
}

// load checks the format row and finds the bounds of the log.
func (l *Log) load() error {
	var format []byte
	err := l.bolt("format", func() (err error) {
		format, err = l.file.Get(formatKey)
		return err
	})
	if err == raftboltdb.ErrKeyNotFound {
		return fmt.Errorf("%w: the file has no format row, so it was not written by replkv", kv.ErrCorrupt)
	}
	if err != nil {
		return err
	}
	if err := checkFormat(format); err != nil {
		return err
	}
	var first, last uint64
	err = l.bolt("ends", func() error {
		var firstErr, lastErr error
		first, firstErr = l.file.FirstIndex()
		last, lastErr = l.file.LastIndex()
		return errors.Join(firstErr, lastErr)
	})
	if err != nil || last == 0 {
		return err
	}
	return l.loadEnds(first, last)
}

func (l *Log) loadEnds(first, last uint64) error {
	if first == 0 {
		return fmt.Errorf("%w: entry with index 0", kv.ErrCorrupt)
	}
	if _, _, err := l.read(first); err != nil {
		return err
	}
	entry, offset, err := l.read(last)
	if err != nil {
		return err
	}
	l.mu.first, l.mu.last, l.mu.end = first, last, offset+entryBytes(&entry)
	return nil
}

// IsMonotonic returns true: the log has no gaps, so raft must empty it after restoring a snapshot.
// This also avoids raft issue 697: in a log that may have gaps, an entry at the snapshot's index
// that contradicts the snapshot would remain and block replication.
func (l *Log) IsMonotonic() bool { return true }

// enter begins a call that uses the file. If it returns nil, the caller must call gate.Leave.
func (l *Log) enter() error {
	if !l.gate.Enter() {
		return raftlog.ErrClosed
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failed != nil {
		l.gate.Leave()
	}
	return l.mu.failed
}

// bolt calls fn, which may use the file, and records any failure.
func (l *Log) bolt(op string, fn func() error) error {
	err := protect(fn)
	if isAnswer(err) {
		return err
	}
	return l.fail(fmt.Errorf("%s: %w", op, marked(err)))
}

// fail records err as the first failure, unless there already is one, and returns the first
// failure. After a failed write, the disk may not match what bolt has in memory. After a panic,
// bolt's locks may still be held.
func (l *Log) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failed == nil {
		l.mu.failed = fmt.Errorf("bolt raft log: %w", err)
	}
	return l.mu.failed
}

// Close waits for calls in progress and closes the file. If they take longer than
// Options.CloseTimeout, it leaves the file open and returns raftlog.ErrStalled. If the log has
// failed, Close returns that failure. Calling it again returns the same result.
func (l *Log) Close() error {
	l.closeOnce.Do(func() { l.closeErr = l.close() })
	return l.closeErr
}

func (l *Log) close() error {
	l.gate.Close()
	var expired <-chan time.Time
	if l.opts.CloseTimeout > 0 {
		timer := time.NewTimer(l.opts.CloseTimeout)
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-l.gate.Idle():
	case <-expired:
		return l.fail(fmt.Errorf("%w: close took longer than %v", raftlog.ErrStalled, l.opts.CloseTimeout))
	}
	err := l.closeFile()
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(l.mu.failed, err)
}

// closeFile closes the file. No call may be using it.
func (l *Log) closeFile() error {
	l.mu.Lock()
	panicked := errors.Is(l.mu.failed, errPanicked)
	l.mu.Unlock()
	if panicked {
		return l.file.abandon()
	}
	return protect(l.file.Close)
}
