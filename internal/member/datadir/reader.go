package datadir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/replkv/replkv/internal/member/shadow"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/raftlog"
)

// A reader reads most values only once, and may run in a small container.
const readerCacheBytes, readerMemTableBytes = 32 << 20, 2 << 20

// Reader is the directory of a stopped single store. It is opened on a shadow, so no file changes.
type Reader struct {
	cfg     Config
	stopped *stopped
	lock    io.Closer
}

// OpenReader returns kv.ErrDirLocked if the store runs, and ErrNotSingle if it may have other members.
func OpenReader(dir string) (_ *Reader, err error) {
	r := &Reader{cfg: Config{Dir: "store", Logger: slog.New(slog.DiscardHandler)}}
	c := &r.cfg
	c.LogStore = func(dir string) (raftlog.Store, error) { return raftlog.Open(dir, raftlog.Options{FS: c.FS}) }
	if c.FS, r.lock, err = shadow.Open(dir, c.Dir); err != nil {
		return nil, err
	}
	if r.stopped, err = c.openStopped(c.Dir); err != nil {
		return nil, errors.Join(err, r.lock.Close())
	}
	members, err := r.stopped.roster()
	if err == nil && !r.stopped.id.single(members) {
		err = ErrNotSingle
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Cluster returns the ID of the store's cluster.
func (r *Reader) Cluster() [16]byte { return r.stopped.id.cluster }

// State returns the state with the whole log applied, as the next start will apply it. Close it before r.
func (r *Reader) State(ctx context.Context) (*store.Store, error) {
	d := r.stopped
	if lost := d.lost(max(d.last, d.state.State.Index)); lost != "" {
		return nil, fmt.Errorf("%w: %s; \"replkv recover\" copies what is left", kv.ErrCorrupt, lost)
	}
	s, err := store.Open(r.cfg.path(stateName), store.Options{FS: r.cfg.FS, CacheBytes: readerCacheBytes, MemTableBytes: readerMemTableBytes})
	if err != nil {
		return nil, err
	}
	if err := replay(ctx, d.log, s, d.last); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close unlocks the directory.
func (r *Reader) Close() error { return errors.Join(r.stopped.Close(), r.lock.Close()) }

// CheckSingle returns the error of OpenReader.
func CheckSingle(dir string) error {
	r, err := OpenReader(dir)
	if err != nil {
		return err
	}
	return r.Close()
}
