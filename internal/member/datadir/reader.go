package datadir

import (
	"context"
	"errors"
	"log/slog"

	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// A reader reads most values only once, and may run in a small container.
const readerCacheBytes, readerMemTableBytes = 32 << 20, 2 << 20

// Reader is the directory of a stopped single store. It is opened on a shadow, so no file changes.
type Reader struct{ stopped *stopped }

// OpenReader returns kv.ErrDirLocked if the store runs, and ErrNotSingle if it may have other members.
func OpenReader(fs disk.FS, dir string) (*Reader, error) {
	c := Config{FS: fs, Logger: slog.New(slog.DiscardHandler)}
	c.DefaultLog = func(fs disk.FS, dir string) (raftlog.Store, error) { return raftlog.Open(dir, raftlog.Options{FS: fs}) }
	d, err := c.openStopped(dir)
	if err != nil {
		return nil, err
	}
	members, err := d.roster()
	if err == nil && !d.id.single(members) {
		if err = ErrNotSingle; members.index == 0 && d.missing != nil { // the list of members was in the log
			err = d.missing
		}
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return &Reader{d}, nil
}

// Cluster returns the ID of the store's cluster.
func (r *Reader) Cluster() [16]byte { return r.stopped.id.cluster }

// State returns the state with the whole log applied, as the next start will apply it. Close it before r.
func (r *Reader) State(ctx context.Context) (*store.Store, error) {
	d := r.stopped
	if lost := d.lost(max(d.last, d.state.State.Index)); lost != "" {
		return nil, errNotWhole(d.cfg.Dir, lost)
	}
	s, err := store.Open(d.cfg.path(stateName), store.Options{FS: d.cfg.FS, CacheBytes: readerCacheBytes, MemTableBytes: readerMemTableBytes})
	if err != nil {
		return nil, err
	}
	if err := replay(ctx, d.log, s, d.last); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close unlocks the directory.
func (r *Reader) Close() error { return r.stopped.Close() }

// CheckSingle returns the error of OpenReader.
func CheckSingle(dir string) error {
	r, err := OpenReader(disk.Default, dir)
	if err != nil {
		return err
	}
	return r.Close()
}
