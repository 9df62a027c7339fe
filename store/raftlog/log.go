package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.StableStore       = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
	_ sizer                  = (*Log)(nil)
	_ boundedWriter          = (*Log)(nil)
	_ failureReporter        = (*Log)(nil)
)

// Log is raft's log and stable store. It is safe for concurrent use. Writes run one at a time, in
// parallel with reads.
type Log struct {
	frames chan []byte // holds a buffer for the next frame, if Options.KeepData is set

	opts   Options
	dir    string
	lock   io.Closer // lock on dir
	failed *failure
	worker *worker    // runs all writes
	gate   *wait.Gate // counts the calls that are using files
	spares []string   // names of files to reuse; used only by the worker

	// wroteStable is true once writeStable has synced all stable values. Only the worker uses it.
	wroteStable bool
	endFile     bool // see EndFile; used only by the worker

	applied func() uint64 // see Tolerate; may be nil

	closeOnce sync.Once
	closeErr  error
	released  chan struct{} // closed once Close has closed the files

	mu struct { // protects the fields below; never held while reading or writing a file
		sync.Mutex
		// Invariant: both are 0 (the log is empty), or 0 < first <= last, and segments contains exactly
		// the entries from first to last, all of them on stable storage.
		first, last uint64
		segments    []*segment // oldest first; only the newest may be empty
		stable      map[string][]byte
		// generation counts how many times the end of the log has been truncated. A row read under an
		// older generation may have been replaced.
		generation uint64
		tail       tail
		ahead      readahead
	}
}

// Open opens the log in dir, creating dir if necessary. It reads the whole log but verifies only
// the newest entries; [Log.Verify] verifies all of them. If dir is locked, or if the log is corrupt
// or too new, the error wraps kv.ErrDirLocked, kv.ErrCorrupt or kv.ErrFormatTooNew.
func Open(dir string, o Options) (*Log, error) {
	o = o.withDefaults()
	dir = disk.Resolve(o.FS, dir)
	l := &Log{opts: o, dir: dir, gate: wait.NewGate(), released: make(chan struct{}), failed: newFailure(o.Logger, o.OnFatal)}
	l.frames = make(chan []byte, 1)
	l.mu.tail.limit = o.CacheBytes
	err := disk.MkdirAll(o.FS, dir)
	if err == nil {
		l.lock, err = disk.Lock(o.FS, dir)
	}
	if err == nil {
		err = l.load()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open raft log: %w", l.withRemedy(err)), l.closeFiles())
	}
	l.worker = startWorker(l.failed)
	return l, nil
}

func (l *Log) path(name string) string { return l.opts.FS.PathJoin(l.dir, name) }

// load reads the files. It removes any that are no longer part of the log, which a crash may have
// left behind.
func (l *Log) load() error {
	found, err := l.list()
	if err != nil {
		return err
	}
	var used, live, dead []*segment
	var begins []uint64 // of each used file
	var newest content
	var b []byte
	for _, s := range found {
		l.mu.segments = append(l.mu.segments, s) // so that closeFiles closes it
		if s.file, err = l.opts.FS.OpenReadWrite(l.path(s.name()), vfs.WriteCategoryUnspecified); err != nil {
			return err
		}
		if b, err = s.readFile(b); err != nil {
			return err
		}
		s.size, s.reused = int64(len(b)), true
		c, ok, err := s.load(b)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name(), err)
		}
		// An Open that found no file has begun an empty one. If the real files were put back later, the first has the same number.
		if !ok || len(used) > 0 && used[len(used)-1].number == s.number && len(s.rows) == 0 && len(c.stable) == 0 {
			dead = append(dead, s)
			continue
		}
		// A file has been replaced if a later one begins no later. Its predecessor may be gone already, and that gap
		// must not count against the files before it.
		for n := len(used) - 1; n >= 0 && begins[n] >= c.begins; n-- {
			dead, used, begins = append(dead, used[n]), used[:n], begins[:n]
		}
		used, begins, newest = append(used, s), append(begins, c.begins), c
	}
	for i, s := range used {
		older, gone := cut(live, begins[i])
		if n := len(older); n > 0 && older[n-1].next() < begins[i] { // the entries in between have been deleted
			older, gone = nil, append(gone, older...)
		}
		live, dead = append(older, s), append(dead, gone...)
	}
	for len(live) > 1 && live[0].next() <= newest.first {
		live, dead = live[1:], append(dead, live[0])
	}
	if len(live) == 0 {
		s, err := l.begin(0, 0)
		if err != nil {
			return err
		}
		live, l.mu.segments = []*segment{s}, append(l.mu.segments, s)
	}
	last := lastOf(live)
	if last > 0 && (newest.first < live[0].first || newest.first > last) {
		return fmt.Errorf("%w: the log begins at entry %d, but its files contain entries %d to %d", kv.ErrCorrupt, newest.first, live[0].first, last)
	}
	// A process that was killed may not have synced its last frame, or the name of its newest file.
	if err := errors.Join(live[len(live)-1].file.SyncData(), disk.SyncDir(l.opts.FS, l.dir)); err != nil {
		return err
	}
	if last > 0 {
		l.mu.first, l.mu.last = newest.first, last
	}
	l.mu.segments, l.mu.stable = live, newest.stable
	return l.remove(dead)
}

// list returns the segments, sorted by number.
func (l *Log) list() ([]*segment, error) {
	names, err := l.opts.FS.List(l.dir)
	if err != nil {
		return nil, err
	}
	var found []*segment
	for _, name := range names {
		s, ok := parseName(name)
		switch {
		case ok:
			found = append(found, s)
		case strings.HasPrefix(name, sparePrefix):
			l.spares = append(l.spares, name)
		case input.IsStray(name), strings.HasPrefix(name, "."): // the file system's own, such as .nfs0001
		case name != "LOCK":
			return nil, fmt.Errorf("%w: unexpected file %s: use the LogStore that the directory was created with", kv.ErrInvalidConfig, name)
		}
	}
	slices.SortFunc(found, func(a, b *segment) int { return cmp.Compare(a.number, b.number) })
	return found, nil
}

// lastOf returns the index of the last entry in the segments, or 0 if they have no entries.
func lastOf(segments []*segment) uint64 {
	for _, s := range slices.Backward(segments) {
		if len(s.rows) > 0 {
			return s.next() - 1
		}
	}
	return 0
}

// FirstIndex returns the index of the oldest entry, or 0 if the log is empty.
func (l *Log) FirstIndex() (uint64, error) {
	if !l.gate.Enter() {
		return 0, ErrClosed
	}
	defer l.gate.Leave()
	first, _ := l.bounds()
	return first, nil
}

// LastIndex returns the index of the newest entry, or 0 if the log is empty.
func (l *Log) LastIndex() (uint64, error) {
	if !l.gate.Enter() {
		return 0, ErrClosed
	}
	defer l.gate.Leave()
	_, last := l.bounds()
	return last, nil
}

// IsMonotonic returns true: the log has no gaps, so raft must empty it after restoring a snapshot.
// This also avoids raft issue 697: in a log that may have gaps, an entry at the snapshot's index
// that contradicts the snapshot would remain and block replication.
func (l *Log) IsMonotonic() bool { return true }

// WritesBounded reports whether every write returns within Options.WriteDeadline, even if the disk
// hangs. If so, a [Guard] does not need a deadline of its own.
func (l *Log) WritesBounded() bool { return l.opts.WriteDeadline > 0 }

// OnFailure calls hook on the first fatal error, or immediately if one has already occurred. See
// Options.OnFatal.
func (l *Log) OnFailure(hook func(error)) { l.failed.notify(hook) }

// Err returns the fatal error, or nil.
func (l *Log) Err() error { return l.failed.err() }

// Close waits for calls in progress and closes the files. If there was a fatal error, Close returns
// it. If the disk is stalled, the files stay open until it recovers. Calling Close again returns the
// same result.
func (l *Log) Close() error {
	l.closeOnce.Do(func() { l.closeErr = l.close() })
	return l.closeErr
}

func (l *Log) close() error {
	l.gate.Close()
	closed := make(chan error, 1)
	go func() { closed <- l.finish() }()
	if err := l.failed.err(); errors.Is(err, ErrStalled) {
		return err // finish closes the files if the disk recovers
	}
	var expired <-chan time.Time
	if l.opts.WriteDeadline > 0 {
		timer := time.NewTimer(l.opts.WriteDeadline)
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case err := <-closed:
		return err
	case <-expired:
		return l.failed.fail(stalled("close", l.opts.WriteDeadline))
	}
}

func (l *Log) filesClosed() <-chan struct{} { return l.released }

// finish waits for calls in progress, and closes the files.
func (l *Log) finish() error {
	defer close(l.released)
	<-l.gate.Idle()
	// Write one more frame, to prove that all frames before it were complete.
	err := l.worker.do("close", l.opts.WriteDeadline, func() error { return l.writeStable(l.stable()) })
	l.worker.end()
	<-l.worker.ended
	return errors.Join(err, l.closeFiles())
}

// closeFiles closes the files and releases the lock.
func (l *Log) closeFiles() error {
	var errs []error
	for _, s := range l.mu.segments {
		if s.file != nil {
			errs = append(errs, s.file.Close())
		}
	}
	if l.lock != nil {
		errs = append(errs, l.lock.Close())
	}
	return errors.Join(errs...)
}
