package datadir

import (
	"errors"
	iofs "io/fs"
	"slices"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// A note is a small file whose absence has a meaning: a Mark, the origin, the reach or the archive's
// memo. Its readers cannot return an error, and must not take one for a missing file. So Open loads
// the notes into Dir.notes, which maps a file's name to its content, and the writers update that map.

func (d *Dir) loadNotes() error {
	names, err := d.cfg.FS.List(d.cfg.Dir)
	for _, name := range names { // any of them may be a Mark
		d.notes.Store(name, nil)
	}
	d.countsDowntime.Store(slices.Contains(names, downtimeName))
	d.hasSummary = slices.Contains(names, summaryName)
	return errors.Join(err, d.loadNote(originName), d.loadNote(reachName), d.loadNote(memoName))
}

func (d *Dir) loadNote(name string) error {
	b, err := disk.ReadFile(d.cfg.FS, d.cfg.path(name), maxIdentityBytes)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) && !errors.Is(err, kv.ErrCorrupt) { // a retry cannot mend damage
		return err
	}
	d.notes.Store(name, b)
	return nil
}

// note returns the content of a note, or nil.
func (d *Dir) note(name string) []byte {
	content, _ := d.notes.Load(name)
	b, _ := content.([]byte)
	return b
}
