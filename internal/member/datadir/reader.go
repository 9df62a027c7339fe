package datadir

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"time"

	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// ReaderCacheBytes is the largest default cache of a reader, which reads most values only once.
const ReaderCacheBytes = 32 << 20

const readerMemTableBytes = 2 << 20

// Reader is the directory of a stopped single store. It is opened on a shadow, so no file changes.
//
// The log and Pebble's new tables take memory, but the existing tables do not. The state neither
// sorts, collects nor compacts, because that would copy its files into memory. A Reader never
// creates the lock file, which might then belong to root.
type Reader struct {
	State   *store.Store // with the whole log applied, as the next start will apply it
	stopped *stopped
}

// OpenReader returns kv.ErrDirLocked if the store runs, and ErrNotSingle if it may have other
// members.
func OpenReader(fs disk.FS, dir string, lockTimeout time.Duration, cacheBytes int64) (*Reader, error) {
	d, err := openSingle(fs, dir, lockTimeout)
	if err != nil {
		return nil, err
	}
	state, err := d.applied(cacheBytes)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return &Reader{state, d}, nil
}

func openSingle(fs disk.FS, dir string, lockTimeout time.Duration) (*stopped, error) {
	c := Config{FS: fs, LockTimeout: lockTimeout, Logger: slog.New(slog.DiscardHandler)}
	c.DefaultLog = func(fs disk.FS, dir string) (raftlog.Store, error) { return raftlog.Open(dir, raftlog.Options{FS: fs}) }
	d, err := c.openStopped(dir)
	if err != nil {
		return nil, err
	}
	members, err := d.roster()
	if err == nil && !d.id.single(members) {
		err = ErrNotSingle
		if members.index == 0 && d.missing != nil { // the list of members was in the log
			err = d.missing
		}
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Cluster returns the ID of the store's cluster.
func (r *Reader) Cluster() [16]byte { return r.stopped.id.cluster }

// applied opens the state on the shadow, and applies the log.
func (d *stopped) applied(cacheBytes int64) (*store.Store, error) {
	if lost := d.lost(max(d.last, d.state.State.Index)); lost != "" {
		return nil, errNotWhole(d.cfg.Dir, lost)
	}
	s, err := store.Open(d.cfg.path(stateName), store.Options{FS: d.cfg.FS, CacheBytes: cacheBytes, MemTableBytes: readerMemTableBytes})
	if err != nil {
		return nil, err
	}
	if err := replay(context.Background(), d.log, s, d.last); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Backup writes a backup of the state.
func (r *Reader) Backup(ctx context.Context, w io.Writer) (store.StreamInfo, error) {
	c, err := r.State.Checkpoint()
	if err != nil {
		return store.StreamInfo{}, err
	}
	stream := c.Reader(r.Cluster())
	_, err = io.Copy(w, &ctxReader{ctx, stream})
	return c.Info(r.Cluster()), errors.Join(err, stream.Close(), c.Close())
}

// Close unlocks the directory.
func (r *Reader) Close() error { return errors.Join(r.State.Close(), r.stopped.Close()) }

// CheckSingle returns the errors of OpenReader that say whether dir is a single store that is not
// running.
func CheckSingle(dir string) error {
	r, err := openSingle(disk.Default, dir, 0)
	if err != nil {
		return err
	}
	return r.Close()
}
