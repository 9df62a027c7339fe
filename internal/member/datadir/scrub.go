package datadir

import (
	"bytes"
	"cmp"
	"errors"
	iofs "io/fs"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// readScrubRecord treats anything but a missing file or a valid time as a sign of damage.
func (d *Dir) readScrubRecord() {
	b, err := disk.ReadFile(d.cfg.FS, d.cfg.path(scrubName), 64)
	if !errors.Is(err, iofs.ErrNotExist) {
		d.Scrubbed, err = time.Parse(time.RFC3339, string(b))
		d.earlierDamage.Store(err != nil)
	}
}

// RecordPassed records that a scrub has found no damage, unless some has been found since.
func (d *Dir) RecordPassed(at time.Time) error {
	d.recording.Lock()
	defer d.recording.Unlock()
	if d.Damage() != nil {
		return nil
	}
	return disk.WriteFile(d.cfg.FS, d.cfg.path(scrubName), []byte(at.UTC().Format(time.RFC3339)))
}

// RecordDamage records that damage was found, so that the next start scrubs at once. The file is
// then empty, so this needs no free space.
func (d *Dir) RecordDamage() error {
	d.recording.Lock()
	defer d.recording.Unlock()
	return disk.Mark(d.cfg.FS, d.cfg.path(scrubName))
}

// Damage returns the damage that is known in the state or the log, or nil.
func (d *Dir) Damage() error { return cmp.Or(d.State.Damage(), d.LogDamage()) }

// Scrub verifies the files of the log and the state, and returns kv.ErrCorrupt if one is damaged.
// It writes the identity and the summary again instead, because their content is in memory. It
// calls progress with byte counts, and ends if progress returns an error.
func (d *Dir) Scrub(progress func(done, total int64) error) error {
	err := d.scrub(progress)
	if err == nil || errors.Is(err, kv.ErrCorrupt) {
		d.earlierDamage.Store(false)
	}
	return err
}

func (d *Dir) scrub(progress func(done, total int64) error) error {
	if err := d.Identity.refresh(); err != nil {
		return err
	}
	d.RecordSummary()
	var logBytes int64
	var logErr error
	if d.scrubbable != nil {
		size, _ := d.State.Size() // only an estimate
		size += d.Log.BytesFrom(0)
		logErr = d.scrubbable.Scrub(func(n int64) error {
			logBytes += n
			return progress(logBytes, max(logBytes, size))
		})
	}
	if logErr != nil && !errors.Is(logErr, kv.ErrCorrupt) {
		return logErr
	}
	return cmp.Or(d.State.Scrub(func(done, total int64) error { return progress(logBytes+done, logBytes+total) }), logErr)
}

// refresh writes the identity file again if it is damaged.
func (i *Identity) refresh() error {
	i.saving.Lock()
	defer i.saving.Unlock()
	d, name := i.get(), i.cfg.path(identityName)
	if f, err := disk.OpenUncached(i.cfg.FS, name); err == nil {
		f.Close()
	}
	if b, err := disk.ReadFile(i.cfg.FS, name, maxIdentityBytes); err == nil && bytes.Equal(b, d.append(nil)) {
		return nil
	}
	i.cfg.Logger.Warn("the identity file is damaged; writing it again")
	return d.save(i.cfg)
}
