package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/shadow"
	"github.com/replkv/replkv/store/format0"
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

// Inspect describes and verifies a stopped member's directory. Only a Config.LogStore may change files, to clean up after
// a crash.
func Inspect(cfg Config) (Info, error) {
	d, err := cfg.openStopped(cfg.Dir)
	if err != nil {
		return Info{}, err
	}
	info, err := d.info()
	if err == nil {
		damage := cmp.Or(cfg.differed(disk.Resolve(cfg.FS, cfg.Dir)), d.state.Verify(), d.logDamage)
		if errors.Is(damage, kv.ErrCorrupt) {
			info.Damage = damage.Error()
		} else {
			err = damage
		}
		if damage == nil && info.RevisionIsMinimum {
			if rev, err := d.preview(previewBytes - d.logBytes); err == nil { // otherwise, the minimum is all that is known
				info.Revision, info.RevisionIsMinimum = rev, false
			}
		}
	}
	return info, errors.Join(err, d.Close())
}

// stopped is a stopped member's directory.
type stopped struct {
	cfg        *Config // with the file system on which it is open
	lock       io.Closer
	id         record
	state      *store.Checkpoint
	floor      raftlog.FloorState
	floorFound bool
	log        logReader // nil if it could not be opened
	last       uint64    // end of the part of the log that continues from the state and can be read; 0 if there is none
	logBytes   int64     // size of that part
	missing    error     // why the log may not continue to its true end; it wraps kv.ErrCorrupt
	logDamage  error     // missing, if damage is the cause
	unreadable bool      // that is because of damage or a gap
	aside      []string  // the logs that were set aside
}

// logReader is the part of a log that is needed to read it.
type logReader = interface {
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	GetLog(index uint64, l *raft.Log) error
}

// openStopped opens dir on a shadow, so that no file changes. A Config.LogStore would not use the shadow.
func (c Config) openStopped(dir string) (_ *stopped, err error) {
	c.Dir = disk.Resolve(c.FS, dir)
	b, err := disk.ReadFile(c.FS, c.path(identityName), maxIdentityBytes)
	if err != nil {
		return nil, c.explainNoIdentity(c.Dir, err) // return before locking, because that creates a file even if the directory contains no member
	}
	d := &stopped{cfg: &c}
	if d.id, err = decodeRecord(b); err != nil {
		return nil, err
	}
	base := c.FS
	err = c.awaitLock(func() (err error) {
		if c.DefaultLog != nil {
			c.FS, d.lock, err = shadow.Open(base, c.Dir)
		} else {
			d.lock, err = disk.Lock(base, c.Dir)
		}
		return err
	})
	if err == nil && c.LockTimeout > 0 { // the store may have changed its identity during the wait
		if b, err = disk.ReadFile(c.FS, c.path(identityName), maxIdentityBytes); err == nil {
			d.id, err = decodeRecord(b)
		}
		if err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	if err != nil {
		return nil, err
	}
	if err := d.open(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// open opens the state, and as much of the log as can be used.
func (d *stopped) open() (err error) {
	c := d.cfg
	if err = d.openState(); err != nil {
		return err
	}
	floor, found, err := raftlog.OpenFloor(c.FS, c.path(floorName))
	if err == nil {
		d.floor, d.floorFound = floor.State(), found
		err = floor.Close()
	}
	if err != nil && !errors.Is(err, kv.ErrCorrupt) { // like Open, treat a damaged file as missing
		return err
	}
	if err = d.openLog(); err != nil {
		return err
	}
	held, err := readContents(d.log, d.state.State.Index, d.floor, d.floorFound)
	if err != nil {
		return err
	}
	if held.lacksState() {
		return fmt.Errorf("%w: %s", kv.ErrCorrupt, held.missing())
	}
	if err := d.bounds(&held); err != nil {
		return err
	}
	d.logDamage, d.unreadable = d.missing, d.missing != nil || held.hasGap()
	if members, err := d.roster(); err != nil || (held.lacksOnlyFloor() && d.id.single(members)) {
		return err
	}
	if missing := held.missing(); missing != "" && d.missing == nil {
		d.missing = lostData(missing)
	}
	return d.useLogsSetAside(*c, c.Dir)
}

// lostData describes what a directory lacks.
type lostData string

func (l lostData) Error() string { return string(l) }
func (lostData) Unwrap() error   { return kv.ErrCorrupt }

// openState opens the state. If that fails on a shadow, it lets the code of Dir.open decide, which begins an empty state if
// there is none.
func (d *stopped) openState() (err error) {
	c := d.cfg
	o := store.Options{FS: c.FS, Logger: c.Logger}
	if d.state, err = store.Stopped(c.path(stateName), o); err == nil || !shadow.Is(c.FS) {
		return err
	}
	if old, _, _ := c.oldEngine(c.Dir); old != "" { // it would be converted in memory
		return err
	}
	s, err := store.Open(c.path(stateName), o)
	if err == nil {
		err = s.Close()
	}
	if err == nil {
		d.state, err = store.Stopped(c.path(stateName), o)
	}
	return err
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
// starts. That part ends before the first damaged entry.
func (d *stopped) bounds(held *contents) error {
	st := d.state.State
	if held.Last <= st.Index || held.hasGap() {
		return nil
	}
	for i := max(held.First, st.Index); i <= held.Last; i++ {
		var l raft.Log
		switch err := d.log.GetLog(i, &l); {
		case errors.Is(err, kv.ErrCorrupt):
			d.missing = lostData("the log is damaged: " + err.Error())
			return nil
		case err != nil:
			return err
		case i > st.Index:
			d.last, d.logBytes = i, d.logBytes+int64(len(l.Data))
		case l.Term != st.Term:
			return nil // ignore the log: Dir.align would drop it
		}
	}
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
	case d.missing != nil && had > last:
		return fmt.Sprintf("%v; the entries from index %d to at least %d are lost", d.missing, last+1, had)
	case d.missing != nil:
		return fmt.Sprintf("%v; unless the store was closed properly, writes after index %d may be lost", d.missing, last)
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
