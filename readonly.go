package replkv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/internal/base/asynclog"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/read"
	"github.com/replkv/replkv/internal/member/write"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Reader reads a single store that is not running. It implements KV, so tables, indexes and Sub
// work on it. Writes and watches return ErrReadOnly. No key expires, and no history is compacted.
// It is safe for concurrent use.
type Reader struct {
	handle // must be first
	readerDoor

	dir    *datadir.Reader
	limits write.Limits

	closed   atomic.Bool
	closing  sync.Once
	closeErr error
}

var _ KV = (*Reader)(nil)

// OpenReadOnly opens the single store in cfg.Dir for reading, also after a crash and on a read-only
// mount. It changes no file. Several readers can share a directory, except on Windows. Open returns
// ErrDirLocked until all of them are closed.
//
// It ignores the settings for the network. It returns ErrDirLocked if the store is running, an
// fs.ErrNotExist if cfg.Dir has no store, ErrCorrupt if the directory is not whole, and
// ErrInvalidConfig for the member of a cluster or with a Config.LogStore. After a crash, it applies
// the end of the log in memory.
//
// If the directory is a copy without the file LOCK, a reader does not keep Open from using it.
func OpenReadOnly(cfg Config) (*Reader, error) {
	r, err := openReadOnly(cfg)
	if err != nil {
		return nil, fmt.Errorf("replkv: OpenReadOnly %s: %w", cfg.Dir, err)
	}
	return r, nil
}

func openReadOnly(given Config) (_ *Reader, err error) {
	if given.LogStore != nil {
		return nil, fmt.Errorf("%w: a LogStore may change its files when it is opened, so only the default log can be read", ErrInvalidConfig)
	}
	cfg, err := Config{
		Dir:           given.Dir,
		LockTimeout:   given.LockTimeout,
		Logger:        given.Logger,
		CacheBytes:    given.CacheBytes,
		MaxKeyBytes:   given.MaxKeyBytes,
		MaxValueBytes: given.MaxValueBytes,
		MaxTxnOps:     given.MaxTxnOps,
		edgeSlot:      given.edgeSlot,
	}.withDefaults()
	if err != nil {
		return nil, err
	}
	defer asynclog.Flush(cfg.Logger)
	r := &Reader{limits: cfg.writeLimits()}
	cache := cmp.Or(given.CacheBytes, min(cfg.sizes().Cache, datadir.ReaderCacheBytes))
	if r.dir, err = datadir.OpenReader(cfg.edges().FS, cfg.Dir, cfg.LockTimeout, cache); errors.Is(err, datadir.ErrNotSingle) {
		return nil, fmt.Errorf("%w: the directory %w, so it may lack writes: ask the running members, or make a single store of it with Recover", ErrInvalidConfig, err)
	} else if err != nil {
		return nil, err
	}
	r.handle = hint.LocalHandle(r.dir)
	r.readerDoor = bridge.NewReaderDoor(r.dir)
	return r, nil
}

// Close releases the directory. Later calls return ErrClosed. It is safe to call Close more than
// once.
func (r *Reader) Close() error {
	r.closing.Do(func() {
		r.closed.Store(true)
		r.closeErr = r.dir.Close()
	})
	return r.closeErr
}

func notDone(op string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Op: op, Outcome: OutcomeNotDone, Err: err}
}

// revision returns the revision that a read with these options sees. The state is always current.
func (r *Reader) revision(ctx context.Context, o kv.ReadOptions) (Revision, error) {
	if r.closed.Load() {
		return 0, ErrClosed
	}
	st := r.dir.State.State()
	err := cmp.Or(kv.Ended(ctx), read.CheckOptions(&o), st.Check(max(o.AtLeast, st.Revision)))
	if err != nil || o.Revision == 0 {
		return st.Revision, err
	}
	return o.Revision, st.Check(o.Revision)
}

// Revision is like DB.Revision. No revision is added, so AtLeast with a later one returns
// ErrFutureRevision, here and in all other reads.
func (r *Reader) Revision(ctx context.Context, opts ...ReadOption) (Revision, error) {
	rev, err := r.revision(ctx, readOptions(opts))
	if err != nil {
		return 0, notDone("Revision", err)
	}
	return rev, nil
}

// Get is like DB.Get.
func (r *Reader) Get(ctx context.Context, key string, opts ...GetOption) (Item, error) {
	o := readOptions(opts)
	_, err := r.revision(ctx, o)
	if err = cmp.Or(write.CheckKey(key), err); err != nil {
		return Item{}, notDone("Get", err)
	}
	item, err := r.dir.State.Get(key, o.Revision)
	return item, notDone("Get", err)
}

// GetMany is like DB.GetMany.
func (r *Reader) GetMany(ctx context.Context, keys ...string) (items map[string]Item, err error) {
	err = r.View(ctx, func(tx *ReadTx) (err error) {
		items, err = tx.GetMany(keys...)
		return err
	})
	return items, err
}

// Scan is like DB.Scan.
func (r *Reader) Scan(ctx context.Context, keys Range, opts ...ScanOption) iter.Seq2[Item, error] {
	var o kv.ScanOptions
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	return func(yield func(Item, error) bool) {
		read.Pages(keys, o, yield, func(rest Range, p *store.Page) (items []Item, more bool, err error) {
			if p.Revision, err = r.revision(ctx, o.ReadOptions); err == nil {
				err = read.CheckScan(rest, o.Limit)
			}
			if err != nil {
				return nil, false, notDone("Scan", err)
			}
			if o.ReadAt != nil {
				*o.ReadAt = p.Revision
			}
			if found, ok := r.dir.State.ScanCached(rest, *p, math.MaxInt); ok {
				return found.Items, found.More, nil
			}
			items, _, more, err = r.dir.State.Scan(rest, *p)
			return items, more, notDone("Scan", err)
		})
	}
}

// Count is like DB.Count.
func (r *Reader) Count(ctx context.Context, keys Range, opts ...ReadOption) (n int64, err error) {
	err = r.View(ctx, func(tx *ReadTx) (err error) {
		n, err = tx.Count(keys)
		return err
	}, opts...)
	return n, err
}

// View is like DB.View, but fn may take any time.
func (r *Reader) View(ctx context.Context, fn func(*ReadTx) error, opts ...ReadOption) error {
	return kvimpl.View(ctx, r.snapshots("View", readOptions(opts)), fn)
}

// Update runs fn like View. If fn has written anything, Update returns ErrReadOnly.
func (r *Reader) Update(ctx context.Context, fn func(*Tx) error) (Revision, error) {
	return kvimpl.Update(ctx, r.snapshots("Update", kv.ReadOptions{}), new(kvimpl.Turns), kv.TxLimits{}, fn, func() {})
}

func (r *Reader) snapshots(op string, o kv.ReadOptions) kvimpl.Store {
	return kvimpl.Store{
		Txn:   r.Txn,
		Owner: r,
		Begin: func(ctx context.Context, _ Revision) (kv.Snapshot, func(), error) {
			rev, err := r.revision(ctx, o)
			return readerSnapshot{r, rev}, func() {}, notDone(op, err)
		},
	}
}

// readerSnapshot needs no view, because nothing is compacted.
type readerSnapshot struct {
	r   *Reader
	rev Revision
}

func (s readerSnapshot) Revision() Revision { return s.rev }

func (s readerSnapshot) Get(ctx context.Context, key string) (Item, error) {
	return s.r.Get(ctx, key, AtRevision(s.rev))
}

func (s readerSnapshot) Scan(ctx context.Context, keys Range, o kv.ScanOptions) iter.Seq2[Item, error] {
	return s.r.Scan(ctx, keys, kvimpl.ScanWith(o), AtRevision(s.rev))
}

// Txn is like DB.Txn, but returns ErrReadOnly if either branch of t writes.
func (r *Reader) Txn(ctx context.Context, t Txn) (TxnResult, error) {
	_, err := r.revision(ctx, kv.ReadOptions{})
	if err == nil && t.Validate() == nil && !t.ReadOnly() {
		err = ErrReadOnly
	}
	if err == nil {
		_, err = r.limits.Txn(&t)
	}
	if err != nil {
		return TxnResult{}, notDone("Txn", err)
	}
	res, err := r.dir.State.ReadTxn(&t)
	return res, notDone("Txn", err)
}

// Set returns ErrReadOnly.
func (r *Reader) Set(context.Context, string, []byte, ...SetOption) (Revision, error) {
	return 0, notDone("Set", ErrReadOnly)
}

// Delete returns ErrReadOnly.
func (r *Reader) Delete(context.Context, string, ...DeleteOption) (DeleteResult, error) {
	return DeleteResult{}, notDone("Delete", ErrReadOnly)
}

// DeleteRange returns ErrReadOnly.
func (r *Reader) DeleteRange(context.Context, Range, ...DeleteOption) (DeleteResult, error) {
	return DeleteResult{}, notDone("DeleteRange", ErrReadOnly)
}

// Watch yields ErrReadOnly.
func (r *Reader) Watch(context.Context, Range, ...WatchOption) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) { yield(Change{}, notDone("Watch", ErrReadOnly)) }
}

// Backup is like DB.Backup, but its rate is not limited.
func (r *Reader) Backup(ctx context.Context, w io.Writer, opts ...ReadOption) (BackupInfo, error) {
	o := readOptions(opts)
	_, err := r.revision(ctx, o)
	if err = cmp.Or(checkBackupOptions(o), err); err != nil {
		return BackupInfo{}, notDone("Backup", err)
	}
	saved, err := r.dir.Backup(ctx, w)
	if err != nil {
		return BackupInfo{}, notDone("Backup", err)
	}
	return backupInfo(saved)
}
