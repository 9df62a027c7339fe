package datadir

import (
	"encoding/binary"
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/format0"
)

// A directory of format 0 is converted in three steps:
//
//  1. prepareConversion checks the directory, and copies the log to stagedName.
//  2. store.Open converts the state. The last thing it does is replace a file, and until then the
//     release of format 0 can still open the directory.
//  3. finishConversion replaces the old log with the copy.
//
// The copy is inside the log's directory, because that may be a mount point or a link.
const (
	stagedName = "format0-converted" // complete if the state no longer has format 0
	movingName = "format0-moving"    // the same directory, once the old log has been deleted
	unusedName = "format0-unused"    // in the member's directory: an empty state that is being deleted
)

// exists reports whether a file exists.
func (c *Config) exists(name string) (bool, error) {
	_, err := c.FS.Stat(name)
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// oldEngine returns the path of the live engine in a member's directory if it has format 0.
func (c *Config) oldEngine(dir string) (engine string, stateExists bool, err error) {
	b, err := disk.ReadFile(c.FS, c.FS.PathJoin(dir, stateName, "CURRENT"), 256)
	if errors.Is(err, iofs.ErrNotExist) {
		return "", false, nil
	}
	name := strings.TrimSuffix(string(b), "\n")
	if err != nil || strings.ContainsFunc(name, func(r rune) bool { return !strings.ContainsRune("db-0123456789", r) }) {
		return "", true, err // package store describes what is wrong with the name
	}
	engine = c.FS.PathJoin(dir, stateName, name)
	if old, err := format0.IsState(c.FS, engine); !old {
		return "", true, err
	}
	return engine, true, nil
}

// prepareConversion does nothing unless the directory has format 0.
func (d *Dir) prepareConversion() error {
	c := d.cfg
	engine, stateExists, err := c.oldEngine(c.Dir)
	switch {
	case err != nil || (engine == "" && stateExists):
		return err
	case engine == "":
		return d.prepareWithoutState()
	}
	old := &stopped{cfg: c}
	if err = old.open(); err == nil && old.unreadable {
		err = old.missing
	}
	if err == nil {
		err = d.prepare(old, engine)
	}
	if old.log != nil {
		err = errors.Join(err, closeLogStore(old.log))
	}
	return err
}

func (d *Dir) prepare(old *stopped, engine string) error {
	c := d.cfg
	if c.Addr == "" && d.Identity.begun() {
		r, err := old.roster()
		if err == nil {
			err = c.checkSingle(d.Identity.get(), r)
		}
		if err != nil {
			return err
		}
	}
	need, err := format0.StateSpace(c.FS, engine)
	if err == nil {
		err = format0.CheckSpace(c.FS, engine, need)
	}
	if l, ok := old.log.(oldLog); ok && err == nil {
		err = c.stageLog(l, need)
	}
	if err != nil || d.Identity.begun() || old.state.State.Index > 0 || old.last > 1 {
		return err
	}
	// The member has never been part of a cluster, and may still join one of any format.
	unused := c.path(unusedName)
	if err := c.FS.Rename(c.path(stateName), unused); err != nil {
		return err
	}
	return errors.Join(disk.SyncDir(c.FS, c.Dir), c.FS.RemoveAll(unused))
}

// prepareWithoutState handles a directory that has no state, which is usually a new one.
func (d *Dir) prepareWithoutState() error {
	c := d.cfg
	if found, err := c.exists(c.path(unusedName)); err != nil {
		return err
	} else if found {
		if err := c.remove(unusedName); err != nil {
			return err
		}
	}
	l, err := format0.OpenLog(c.FS, c.path(logName))
	if l == nil {
		return err
	}
	if d.Identity.begun() || l.Last > 1 {
		err = fmt.Errorf("%w: %s contains a log of format 0, but its state is missing; restore a backup, or remove the member and add it again", kv.ErrCorrupt, c.Dir)
	} else {
		err = c.stageLog(oldLog{l}, 0)
	}
	return errors.Join(err, l.Close())
}

// stageLog copies the log to stagedName. stateSpace is how much space the state will need
// afterwards.
func (c *Config) stageLog(old oldLog, stateSpace uint64) error {
	dir := c.path(logName)
	staged := c.FS.PathJoin(dir, stagedName)
	if err := c.FS.RemoveAll(staged); err != nil {
		return err
	}
	need, err := format0.LogSpace(c.FS, dir)
	if err != nil {
		return err
	}
	logDisk, _ := c.FS.GetDiskUsage(dir) // CheckSpace handles a size that is unknown
	stateDisk, _ := c.FS.GetDiskUsage(c.Dir)
	if logDisk.TotalBytes == stateDisk.TotalBytes {
		need += stateSpace
	}
	if err := format0.CheckSpace(c.FS, dir, need); err != nil {
		return err
	}
	if err = disk.MkdirAll(c.FS, staged); err == nil {
		err = c.copyLog(old, staged)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("convert the log: %w", err), c.FS.RemoveAll(staged))
	}
	return nil
}

func (c *Config) copyLog(old oldLog, dir string) (err error) {
	out, err := c.logAt(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeLogStore(out)) }()
	err = old.Stable(func(key string, value []byte) error {
		// A LogStore may keep numbers apart from other values.
		if (key == "CurrentTerm" || key == "LastVoteTerm") && len(value) == 8 {
			return out.SetUint64([]byte(key), binary.BigEndian.Uint64(value))
		}
		return out.Set([]byte(key), value)
	})
	if err != nil || old.Last == 0 {
		return err
	}
	var batch []*raft.Log
	bytes, progress := 0, format0.Begin(c.Logger, "copy the log", old.Last-old.First+1)
	for i := old.First; ; i++ {
		l := new(raft.Log)
		if err := old.GetLog(i, l); err != nil {
			return err
		}
		progress.Add()
		batch, bytes = append(batch, l), bytes+len(l.Data)+128
		if bytes < replayBytes && i < old.Last {
			continue
		}
		if err := out.StoreLogs(batch); err != nil || i == old.Last {
			return err
		}
		batch, bytes = nil, 0
	}
}

// abandonConversion frees the space of the log's copy if the state still has format 0.
func (c *Config) abandonConversion() error {
	if engine, _, err := c.oldEngine(c.Dir); engine == "" || err != nil {
		return nil // the caller is already returning an error
	}
	return c.FS.RemoveAll(c.FS.PathJoin(c.Dir, logName, stagedName))
}

// finishConversion replaces the log in a member's directory with its copy, if there is one. The
// state must not have format 0.
func (c *Config) finishConversion(dir string) error {
	fs := c.FS
	dir = fs.PathJoin(dir, logName)
	staged, moving := fs.PathJoin(dir, stagedName), fs.PathJoin(dir, movingName)
	names, err := fs.List(dir)
	if err != nil {
		return nil // LogStore creates the directory, or describes the problem
	}
	switch {
	case slices.Contains(names, stagedName):
		for _, n := range names {
			if n != stagedName && !input.IsStray(n) && !strings.HasPrefix(n, ".") {
				if err := fs.RemoveAll(fs.PathJoin(dir, n)); err != nil {
					return err
				}
			}
		}
		if err := disk.SyncDir(fs, dir); err != nil {
			return err
		}
		if err := fs.Rename(staged, moving); err != nil {
			return err
		}
	case !slices.Contains(names, movingName):
		return nil
	}
	// The new name must be durable before any file is moved, because the step above deletes them.
	if err := disk.SyncDir(fs, dir); err != nil {
		return err
	}
	if names, err = fs.List(moving); err != nil {
		return err
	}
	for _, n := range names {
		if err := fs.Rename(fs.PathJoin(moving, n), fs.PathJoin(dir, n)); err != nil {
			return err
		}
	}
	if err := disk.SyncDir(fs, dir); err != nil {
		return err
	}
	return errors.Join(fs.RemoveAll(moving), disk.SyncDir(fs, dir))
}

// dropFirstEntry makes sure that a log of format 0 does not begin at index 1. A new member would
// otherwise receive the whole log, and apply it by other rules. Without the first entry, the leader
// has to send its state instead, which records the rules. The entries up to index committed are
// known to be committed.
func dropFirstEntry(s *store.Store, l raft.LogStore, committed uint64) error {
	if !s.State().Format0Rules() {
		return nil
	}
	if first, err := l.FirstIndex(); first != 1 || err != nil {
		return err
	}
	var first raft.Log
	if err := l.GetLog(1, &first); err != nil {
		return err
	}
	e, err := Entry(&first)
	if err != nil {
		return err
	}
	// The entry is committed, because all initial members have written the same one.
	if _, err := s.Apply([]store.Entry{e}); err != nil {
		return err
	}
	// An initial member that starts late has its own copy of the first entry. raft would send it the other
	// entries if the state ended exactly there. The second entry is the no-op of the first leader.
	var second raft.Log
	if committed >= 2 && l.GetLog(2, &second) == nil && second.Type == raft.LogNoop {
		if err := s.Advance(second.Index, second.Term); err != nil {
			return err
		}
	}
	if _, err := s.Flush(); err != nil {
		return err
	}
	return l.DeleteRange(1, 1)
}

// oldLog is a log of format 0.
type oldLog struct{ *format0.Log }

func (l oldLog) FirstIndex() (uint64, error) { return l.First, nil }
func (l oldLog) LastIndex() (uint64, error)  { return l.Last, nil }

func (l oldLog) GetLog(index uint64, out *raft.Log) error {
	if index == 0 || index < l.First || index > l.Last {
		return raft.ErrLogNotFound
	}
	e, err := l.Entry(index)
	*out = raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data, Extensions: e.Extensions, AppendedAt: e.AppendedAt}
	return err
}
