package datadir

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// freshCacheBytes is the cache of a state that is being prepared beside the live one.
const freshCacheBytes = 32 << 20

// Receive opens the state in a peer's stream beside the live one. The caller must then call Replace or
// Discard. There can be only one such state at a time.
func (d *Dir) Receive(r io.Reader) (*store.Store, error) {
	c := d.cfg
	if err := c.FS.RemoveAll(c.path(freshName)); err != nil {
		return nil, err
	}
	o := store.Options{FS: c.FS, Logger: c.Logger, CacheBytes: min(c.State.CacheBytes, freshCacheBytes), SmallPieces: c.State.SmallPieces}
	fresh, info, err := store.Restore(c.path(freshName), o, r)
	if err != nil {
		return nil, errors.Join(err, c.FS.RemoveAll(c.path(freshName)))
	}
	if info.Cluster != d.Identity.Cluster() {
		return nil, errors.Join(fmt.Errorf("%w: the state is from another cluster", kv.ErrWrongCluster), d.Discard(fresh))
	}
	return fresh, nil
}

// Discard closes the result of Receive and deletes what is left of it. It may follow Replace.
func (d *Dir) Discard(fresh *store.Store) error {
	return errors.Join(fresh.Close(), d.cfg.FS.RemoveAll(d.cfg.path(freshName)))
}

// Replay applies the entries up to last, which must be committed, to the result of Receive. Like all reads of
// the log, it ends the goroutine if the log has failed.
func (d *Dir) Replay(ctx context.Context, fresh *store.Store, last uint64) error {
	return replay(ctx, d.Log, fresh, last)
}

// Replace calls swap, which must replace the state. If the state differs from that of the others, Replace
// keeps a copy. Calls of Replace and Condemn must not overlap.
func (d *Dir) Replace(swap func() error) error {
	c := d.cfg
	d.keeping.Lock()
	defer d.keeping.Unlock()
	differed := d.Differs()
	if err := d.keep(); err != nil {
		return err
	}
	if err := swap(); err != nil {
		return err
	}
	d.RecordOutline()
	if !differed || d.State.Refusal() != nil {
		return nil
	}
	d.differs.Store(false)
	if err := errors.Join(c.FS.RemoveAll(c.path(differsName)), disk.SyncDir(c.FS, c.Dir)); err != nil {
		c.Logger.Warn("could not record the repair; the next start will repeat it", "error", err)
	}
	return nil
}

// Condemn makes the member refuse its state, also after a restart, because it differs from that of the others.
func (d *Dir) Condemn(why error) error {
	d.differs.Store(true)
	d.State.Refuse(why)
	return disk.Mark(d.cfg.FS, d.cfg.path(differsName))
}

// Differs reports whether the state has been condemned.
func (d *Dir) Differs() bool { return d.differs.Load() }

var errDiffered = fmt.Errorf("%w: the state was found to differ from that of the other members", kv.ErrCorrupt)

// differed returns errDiffered if the state in a member's directory has been condemned.
func (c *Config) differed(dir string) error {
	_, err := c.FS.Stat(c.FS.PathJoin(dir, differsName))
	switch {
	case err == nil:
		return errDiffered
	case errors.Is(err, iofs.ErrNotExist):
		return nil
	}
	return err
}

// resumeRepair continues where the last start has left a repair.
func (d *Dir) resumeRepair() error {
	c := d.cfg
	if err := c.differed(c.Dir); errors.Is(err, errDiffered) {
		d.differs.Store(true)
		d.State.Refuse(err)
	} else if err != nil {
		return err
	}
	d.RecordOutline()
	return errors.Join(c.FS.RemoveAll(c.path(freshName)), c.FS.RemoveAll(c.path(keepingName)))
}

// Keep makes the copy that Replace would make. Without hard links, that takes too long to hold up raft for it.
func (d *Dir) Keep() error {
	d.keeping.Lock()
	defer d.keeping.Unlock()
	return d.keep()
}

// keep copies a state that differs to a directory that Inspect and Recover accept. It has no log, so Open does not.
func (d *Dir) keep() error {
	c, fs, name := d.cfg, d.cfg.FS, fmt.Sprintf("%s%d", keptPrefix, d.State.State().Index)
	if !d.Differs() {
		return nil
	}
	if _, err := fs.Stat(c.path(name)); err == nil { // from an earlier call
		return nil
	}
	tmp, id := c.path(keepingName), d.Identity.get()
	if err := fs.RemoveAll(tmp); err != nil {
		return err
	}
	err := d.State.CopyTo(fs.PathJoin(tmp, stateName))
	if errors.Is(err, kv.ErrCorrupt) {
		c.Logger.Error("the state that differs is also damaged, and cannot be kept", "error", err)
		return fs.RemoveAll(tmp)
	}
	if err == nil {
		err = disk.WriteFile(fs, fs.PathJoin(tmp, identityName), id.append(nil))
	}
	if err == nil {
		err = errors.Join(fs.Rename(tmp, c.path(name)), disk.SyncDir(fs, c.Dir))
	}
	if err != nil {
		return fmt.Errorf("keep the state that differs: %w", err)
	}
	c.Logger.Warn("kept the state that differs; delete it once you trust the cluster's data", "dir", c.path(name))
	return nil
}

// Kept returns the directories of the states that were replaced because they differed.
func (d *Dir) Kept() ([]string, error) {
	paths, err := d.cfg.named(keptPrefix)
	slices.Sort(paths)
	return paths, err
}
