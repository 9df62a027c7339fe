package datadir

import (
	"errors"
	iofs "io/fs"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// ScrubRecord is what the directory remembered about damage when it was opened.
type ScrubRecord struct {
	Passed  time.Time // when the last scrub found no damage; zero if unknown
	Suspect bool      // damage was found, and no scrub has passed since
}

// readScrubRecord treats anything but a missing file or a valid time as a sign of damage.
func (c *Config) readScrubRecord() ScrubRecord {
	b, err := disk.ReadFile(c.FS, c.path(scrubName), 64)
	if errors.Is(err, iofs.ErrNotExist) {
		return ScrubRecord{}
	}
	passed, err := time.Parse(time.RFC3339, string(b))
	return ScrubRecord{Passed: passed, Suspect: err != nil}
}

// RecordPassed records that a scrub has found no damage.
func (d *Dir) RecordPassed(at time.Time) error {
	return disk.WriteFile(d.cfg.FS, d.cfg.path(scrubName), []byte(at.UTC().Format(time.RFC3339)))
}

// RecordSuspect records that damage was found. The file is then empty, so this needs no free space.
func (d *Dir) RecordSuspect() error { return disk.Mark(d.cfg.FS, d.cfg.path(scrubName)) }

// logDamage is damage in the entries up to last.
type logDamage struct {
	err  error
	last uint64
}

// verifySuspectLog reads the whole log of a suspect directory. A log can only be verified before raft uses it.
func (d *Dir) verifySuspectLog(l raftlog.Store) (err error) {
	v, can := l.(interface{ Verify() error })
	if !d.Scrubbed.Suspect || !can {
		return nil
	}
	if err = v.Verify(); errors.Is(err, kv.ErrCorrupt) {
		d.logDamage.err = err
		d.logDamage.last, err = l.LastIndex()
	}
	return err
}

// Scrub is store.Store.Scrub. It also reports damage that Open has found in the log, until those entries are gone.
func (d *Dir) Scrub(progress func(done, total int64) error) error {
	if d.logDamage.err != nil {
		first, err := d.Log.FirstIndex()
		if err != nil {
			return err
		}
		if first != 0 && first <= d.logDamage.last {
			return d.logDamage.err
		}
	}
	return d.State.Scrub(progress)
}
