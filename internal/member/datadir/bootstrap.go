package datadir

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// Restore creates the directory for a member of a new cluster from a backup. It returns a
// description of that backup.
func Restore(ctx context.Context, cfg Config, r io.Reader) (store.StreamInfo, error) {
	return cfg.bootstrap(func(dir string, o store.Options) (*store.Store, store.StreamInfo, error) {
		return store.Restore(dir, o, &ctxReader{ctx, r})
	})
}

// Import is like Restore, but takes the data from a seed. The cluster must have a single member, because
// each call creates a cluster with another ID.
func Import(ctx context.Context, cfg Config, seed store.Seed) (store.StreamInfo, error) {
	if len(cfg.First) > 1 {
		return store.StreamInfo{}, fmt.Errorf("%w: InitialCluster must contain only this member; the others can join later", kv.ErrInvalidConfig)
	}
	return cfg.bootstrap(func(dir string, o store.Options) (*store.Store, store.StreamInfo, error) {
		s, err := store.OpenSeeded(ctx, dir, o, seed)
		if err != nil {
			return nil, store.StreamInfo{}, err
		}
		info := store.StreamInfo{State: s.State(), Config: raft.EncodeConfiguration(firstConfiguration(cfg.First))}
		rand.Read(info.Cluster[:])
		info.Bytes, _ = s.Size()
		return s, info, nil
	})
}

// Recover is like Restore, but takes the data from a stopped member's directory, which it leaves
// unchanged.
//
// It also uses the intact entries of a log that was set aside, up to the damage, if they continue the member's data.
//
// If check is not nil and returns an error, Recover discards the copy and returns that error.
func Recover(ctx context.Context, cfg Config, from string, check func(Survivor) error) (store.StreamInfo, error) {
	return cfg.bootstrap(func(dir string, o store.Options) (*store.Store, store.StreamInfo, error) {
		d, err := cfg.openStopped(from)
		if err != nil {
			return nil, store.StreamInfo{}, fmt.Errorf("%s: %w", from, err)
		}
		s, info, err := d.copy(ctx, dir, o)
		if err == nil && check != nil {
			if err := check(d.survivor(s)); err != nil {
				return nil, info, errors.Join(err, s.Close(), d.Close())
			}
		}
		if lost := d.lost(info.State.Index); err == nil && lost != "" {
			cfg.Logger.Warn("recovering from an incomplete directory", "dir", from, "lost", lost)
		}
		if cerr := d.Close(); cerr != nil && err == nil {
			return nil, info, errors.Join(cerr, s.Close())
		}
		return s, info, err
	})
}

// Rebuilt is a state from an archive.
type Rebuilt struct {
	State  *store.Store
	Source store.StreamInfo // the backup that State began with
	// Origin returns the result of Dir.Origin, given the data of the new cluster's BootstrapEntry.
	Origin func(firstEntry []byte) ([]byte, error)
	Reach  Reach // of all clusters in the archive
}

// Build creates a state in dir. The caller closes it, also after an error.
type Build func(dir string, o store.Options) (Rebuilt, error)

// Rebuild is like Restore, but build creates the state.
func (c *Config) Rebuild(build Build) error {
	_, err := c.bootstrap(func(dir string, o store.Options) (*store.Store, store.StreamInfo, error) {
		r, err := build(dir, o)
		if err == nil {
			r.Source.State = r.State.State()
			err = errors.Join(c.recordOrigin(r, c.First), c.recordReach(r))
		}
		if err != nil && r.State != nil {
			r.State.Close() // the directory is discarded
		}
		return r.State, r.Source, err
	})
	return err
}

func (c *Config) recordOrigin(r Rebuilt, first []kv.Member) error {
	content, err := r.Origin(raft.EncodeConfiguration(firstConfiguration(first)))
	if err != nil {
		return err
	}
	return disk.WriteFile(c.FS, c.path(originName), content)
}

// Origin returns the description of the point in an archive from which the directory was restored, or nil.
func (d *Dir) Origin() []byte { return d.note(originName) }

// ArchiveMemo returns what SetArchiveMemo has stored, or nil.
func (d *Dir) ArchiveMemo() []byte { return d.note(memoName) }

// SetArchiveMemo stores what the member remembers of its archive.
func (d *Dir) SetArchiveMemo(b []byte) error {
	d.notes.Store(memoName, b)
	return disk.WriteFile(d.cfg.FS, d.cfg.path(memoName), b)
}

// ctxReader is a reader that fails once ctx has ended.
type ctxReader struct {
	ctx context.Context
	r   io.Reader
}

func (c *ctxReader) Read(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	return c.r.Read(p)
}

// fill creates a state in dir, and returns it together with a description of its source.
type fill func(dir string, o store.Options) (*store.Store, store.StreamInfo, error)

// bootstrap creates a directory with a state provided by f.
func (c *Config) bootstrap(f fill) (info store.StreamInfo, err error) {
	if len(c.Join) > 0 || len(c.First) == 0 {
		return info, fmt.Errorf("%w: if Addr is set, set Peers or InitialCluster to the members of the new cluster and leave Join empty", kv.ErrInvalidConfig)
	}
	c.Dir = disk.Resolve(c.FS, c.Dir)
	if err := disk.MkdirAll(c.FS, c.Dir); err != nil {
		return info, err
	}
	lock, err := disk.Lock(c.FS, c.Dir)
	if err != nil {
		return info, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := c.finishMoveAside(); err != nil {
		return info, err
	}
	if err := c.adopt(); err != nil {
		return info, err
	}
	if err := c.beginBootstrap(); err != nil {
		return info, err
	}
	if info, err = c.make(f); err != nil {
		return info, errors.Join(err, c.discard())
	}
	if err := c.remove(bootstrapName); err != nil { // once there is an identity, bootstrapName has no effect
		c.Logger.Warn("could not delete a file", "name", c.path(bootstrapName), "error", err)
	}
	return info, nil
}

// beginBootstrap checks that the directory is empty, and marks it as incomplete.
func (c *Config) beginBootstrap() error {
	if owner, _ := ReadOwner(c.FS, c.Dir); owner.Abandoned { // an unreadable identity is refused below, like any other file
		if err := c.clearAbandoned(); err != nil {
			return err
		}
	}
	names, err := c.FS.List(c.Dir)
	if err != nil {
		return err
	}
	if slices.Contains(names, bootstrapName) && !slices.Contains(names, identityName) {
		if err := c.discard(); err != nil { // left behind by an earlier call that did not finish
			return err
		}
		if names, err = c.FS.List(c.Dir); err != nil {
			return err
		}
	}
	if n := obstacle(names); n != "" {
		return fmt.Errorf("%w: directory %s contains %q, but must be empty: choose another Dir (--dir), or move this one away", kv.ErrInvalidConfig, c.Dir, n)
	}
	return disk.Mark(c.FS, c.path(bootstrapName))
}

// discard deletes everything that was created, with bootstrapName last.
func (c *Config) discard() error {
	// Delete the identity first, and sync, because the directory counts as complete as long as the
	// identity exists.
	if err := c.remove(identityName); err != nil {
		return err
	}
	for _, name := range []string{identityName + ".tmp", floorName, floorName + ".tmp", originName, originName + ".tmp", reachName, reachName + ".tmp", logName, stateName} {
		if err := c.FS.RemoveAll(c.path(name)); err != nil {
			return err
		}
	}
	return errors.Join(disk.SyncDir(c.FS, c.Dir), c.remove(bootstrapName))
}

func (c *Config) remove(name string) error {
	return errors.Join(c.FS.RemoveAll(c.path(name)), disk.SyncDir(c.FS, c.Dir))
}

// make writes the state, the log, the floor, and finally the identity.
func (c *Config) make(f fill) (info store.StreamInfo, err error) {
	s, info, err := f(c.path(stateName), c.limited(store.Options{FS: c.FS, Logger: c.Logger, CacheBytes: c.State.CacheBytes, MemTableBytes: c.State.MemTableBytes}))
	if err != nil {
		return info, err
	}
	if _, err = DecodeConfiguration(info.Config); err == nil {
		err = c.bootstrapState(s, c.First)
	}
	st := s.State()
	if err = errors.Join(err, s.Close()); err != nil {
		return info, err
	}
	if err := errors.Join(c.makeLog(st.Term), c.makeFloor(st)); err != nil {
		return info, err
	}
	return info, c.makeIdentity(info, st) // last, when everything else is durable
}

// bootstrapState makes s the state of a new cluster.
//
// A bootstrap below format 4 has a fixed revision, which a second restore of the same data would
// repeat. So such a state is raised first. Later formats rise through the log instead, because
// archives replay their foundings.
func (c *Config) bootstrapState(s *store.Store, members []kv.Member) error {
	if s.State().Format() < command.Format4 {
		if err := s.Raise(c.ServedFormat); err != nil {
			return err
		}
	}
	first := firstConfiguration(members)
	return s.Bootstrap(raft.EncodeConfiguration(first), refs(first))
}

// makeLog creates an empty log with the given term, as if a snapshot had just been installed.
func (c *Config) makeLog(term uint64) error {
	l, err := c.logAt(c.path(logName))
	if err != nil {
		return err
	}
	return errors.Join(l.SetUint64([]byte("CurrentTerm"), term), closeLogStore(l))
}

func (c *Config) makeFloor(st store.State) error {
	floor, _, err := raftlog.OpenFloor(c.FS, c.path(floorName))
	if err != nil {
		return err
	}
	return errors.Join(floor.Write(raftlog.FloorState{Term: st.Term, Index: st.Index, IndexTerm: st.Term, Applied: st.Index}), floor.Close())
}
