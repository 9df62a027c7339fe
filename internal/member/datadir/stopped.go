package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/codec/format0"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// Info describes a stopped member's directory. See replkv.DirInfo.
type Info struct {
	ID                           string
	Cluster                      [16]byte
	Members                      []kv.Member
	Revision                     kv.Revision
	Applied, LastIndex, LastTerm uint64
	Lost, Damage                 string
	RevisionIsMinimum            bool
}

// Inspect describes and verifies a stopped member's directory. It opens the log, which may clean up after a
// crash.
func Inspect(cfg Config) (Info, error) {
	d, err := cfg.openStopped(cfg.Dir)
	if err != nil {
		return Info{}, err
	}
	info, err := d.info()
	if err == nil {
		logBytes, unread := d.readEntries()
		//lint:ignore SA1019 replkv itself may use it
		damage := cmp.Or(cfg.differed(disk.Resolve(cfg.FS, cfg.Dir)), d.state.Verify(), unread)
		if errors.Is(damage, kv.ErrCorrupt) {
			info.Damage = damage.Error()
		} else {
			err = damage
		}
		if damage == nil && info.RevisionIsMinimum {
			if rev, err := d.preview(previewBytes - logBytes); err == nil { // otherwise, the minimum is all that is known
				info.Revision, info.RevisionIsMinimum = rev, false
			}
		}
	}
	return info, errors.Join(err, d.Close())
}

// readEntries reads the entries that Recover would apply, and returns their size.
func (d *stopped) readEntries() (bytes int64, err error) {
	for i := d.state.State.Index + 1; i <= d.last && err == nil; i++ {
		var l raft.Log
		err = d.log.GetLog(i, &l)
		bytes += int64(len(l.Data))
	}
	return bytes, err
}

// stopped is a stopped member's directory.
type stopped struct {
	lock  io.Closer
	id    record
	state *store.Checkpoint
	floor raftlog.FloorState
	log   logReader // nil if it could not be opened
	last  uint64    // end of the part of the log that continues from the state; 0 if there is none
	aside []string  // the logs that were set aside
}

// logReader is the part of a log that is needed to read it.
type logReader = interface {
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	GetLog(index uint64, l *raft.Log) error
}

func (c *Config) openStopped(dir string) (*stopped, error) {
	dir = disk.Resolve(c.FS, dir)
	b, err := disk.ReadFile(c.FS, c.FS.PathJoin(dir, identityName), maxIdentityBytes)
	if err != nil {
		return nil, err // return before locking, because that creates a file even if the directory contains no member
	}
	d := &stopped{}
	if d.id, err = decodeRecord(b); err != nil {
		return nil, err
	}
	if d.lock, err = disk.Lock(c.FS, dir); err != nil {
		return nil, err
	}
	if err := d.open(c, dir, true); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// open opens the state and the log. Unless needFloor is true, it accepts a damaged floor file.
func (d *stopped) open(c *Config, dir string, needFloor bool) (err error) {
	if d.state, err = store.Stopped(c.FS.PathJoin(dir, stateName), store.Options{FS: c.FS, Logger: c.Logger}); err != nil {
		return err
	}
	floor, _, err := raftlog.OpenFloor(c.FS, c.FS.PathJoin(dir, floorName))
	if err == nil {
		d.floor = floor.State()
		err = floor.Close()
	}
	if err != nil && (needFloor || !errors.Is(err, kv.ErrCorrupt)) {
		return err
	}
	if d.log, err = d.readableLog(c, dir); err != nil {
		return err
	}
	if err := d.bounds(); err != nil {
		return err
	}
	return d.useLogsSetAside(*c, dir)
}

// openLogReader is like openLogStore, but also opens a log of format 0, which it does not change.
func (c *Config) openLogReader(dir string, known uint64) (logReader, error) {
	engine, _, err := c.oldEngine(dir)
	var old *format0.Log
	switch {
	case err != nil:
	case engine != "":
		old, err = format0.OpenLog(c.FS, c.FS.PathJoin(dir, logName))
	default:
		err = c.finishConversion(dir) // in case a crash has interrupted it
	}
	if err != nil {
		return nil, err
	}
	if old != nil {
		return oldLog{old}, nil
	}
	return c.openLogStore(dir, known)
}

// bounds finds the part of the log that continues from the state, as Dir.align does when a member
// starts.
func (d *stopped) bounds() (err error) {
	first, err := d.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	st := d.state.State
	switch {
	case last <= st.Index:
		return nil
	case first > st.Index+1:
		return fmt.Errorf("%w: the log begins at index %d, but the state ends at %d: the entries in between are missing", kv.ErrCorrupt, first, st.Index)
	case first <= st.Index:
		var l raft.Log
		if err := d.log.GetLog(st.Index, &l); err != nil || l.Term != st.Term {
			return err // if the terms differ, ignore the log: Dir.align would drop it
		}
	}
	d.last = last
	return nil
}

func (d *stopped) info() (info Info, err error) {
	st := d.state.State
	info = Info{ID: d.id.id, Cluster: d.id.cluster, Revision: st.Revision, Applied: st.Index, LastIndex: st.Index, LastTerm: st.Term}
	if d.last > 0 {
		var l raft.Log
		if err := d.log.GetLog(d.last, &l); err != nil {
			return info, err
		}
		info.LastIndex, info.LastTerm, info.RevisionIsMinimum = l.Index, l.Term, true
	}
	if st.ConfigIndex > 0 {
		c, err := DecodeConfiguration(d.state.Config)
		if err != nil {
			return info, err
		}
		info.Members = Members(c)
	}
	info.Lost = d.lost(info.LastIndex)
	return info, nil
}

// lost describes what is missing from a directory whose log ends at last, or returns "" if nothing
// is missing.
func (d *stopped) lost(last uint64) string {
	switch had := max(d.floor.Index, d.floor.Applied); {
	case d.id.refused != notRefused:
		return "its cluster refused the directory and continued without it"
	case d.id.lost && len(d.aside) > 0:
		return d.setAside(last)
	case d.id.lost:
		return "it lost acknowledged data before an earlier start"
	case had > last:
		return fmt.Sprintf("entries up to index %d are missing", had)
	}
	return ""
}

// copy creates a store in dir from the state and the log.
func (d *stopped) copy(ctx context.Context, dir string, o store.Options) (*store.Store, store.StreamInfo, error) {
	r := d.state.Reader(d.id.cluster)
	defer r.Close()
	s, info, err := store.Restore(dir, o, &ctxReader{ctx, r})
	if err != nil {
		return nil, info, err
	}
	if err := replay(ctx, d.log, s, d.last); err != nil { // the entire log, because even its last entries may have been acknowledged
		return nil, info, errors.Join(err, s.Close())
	}
	info.State = s.State()
	info.Config, _ = s.Config()
	return s, info, nil
}

// Close closes the log and unlocks the directory.
func (d *stopped) Close() error {
	var err error
	if d.log != nil {
		err = closeLogStore(d.log)
	}
	return errors.Join(err, d.lock.Close())
}
