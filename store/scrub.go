package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// Scrub verifies the checksums in the tables, value files and manifest of the state. If a file is damaged or missing,
// or the disk reports that it has lost the data, Scrub returns kv.ErrCorrupt, and the store keeps running. Other
// errors, such as a lack of permission, are not damage. Scrub calls progress with byte
// counts before the first file and after each one, and ends if progress returns an error.
func (s *Store) Scrub(progress func(done, total int64) error) error {
	for {
		e, err := s.acquire()
		if err != nil {
			return err
		}
		known := e.damage.Load()
		err = e.scrub(s.opts.FS, func(done, total int64) error {
			if s.eng.Load() != e {
				return errReplaced
			}
			return progress(done, total)
		})
		if s.notice(e, &err); err == nil && s.Refusal() == nil {
			e.damage.CompareAndSwap(known, nil)
		}
		e.release()
		if err != errReplaced {
			return err
		}
	}
}

var errReplaced = errors.New("the engine has been replaced")

func (e *engine) scrub(fs disk.FS, progress func(done, total int64) error) error {
	if err := e.manifestSums.verify(); err != nil {
		return err
	}
	live, err := e.liveFiles()
	if err != nil {
		return err
	}
	var done, total int64
	for name := range live {
		if info, err := fs.Stat(fs.PathJoin(e.dir, name)); err == nil { // scrubFile judges errors
			live[name] = info.Size()
			total += info.Size()
		}
	}
	for _, name := range slices.Sorted(maps.Keys(live)) {
		if err := progress(done, total); err != nil {
			return err
		}
		if err := e.whileWell(func() error { return e.scrubFile(fs, name) }); err != nil {
			return err
		}
		done += live[name]
	}
	return progress(done, total)
}

// scrubFile verifies a file, unless a compaction has replaced it.
func (e *engine) scrubFile(fs disk.FS, name string) error {
	// While the iterator is open, Pebble deletes no live file. On Windows, it could not delete an open one.
	pin, err := e.db.NewIter(nil)
	if err != nil {
		return err
	}
	defer pin.Close()
	path := fs.PathJoin(e.dir, name)
	damage := func() (err error) {
		defer row.Unpanic(&err)
		return disk.VerifyOnDisk(fs, path)
	}()
	if damage == nil || disk.NoResources(damage) {
		return damage
	}
	live, err := e.liveFiles()
	if _, needed := live[name]; err != nil || !needed {
		return err
	}
	if errors.Is(damage, kv.ErrCorrupt) || inaccessible(damage) {
		return fmt.Errorf("%s: %w", path, damage)
	}
	return fmt.Errorf("%w: %s: %w", kv.ErrCorrupt, path, damage)
}

// liveFiles returns the names of the tables and value files in use, each with the size 0. A value file
// is named after its ID, because the engine never rewrites one.
func (e *engine) liveFiles() (map[string]int64, error) {
	levels, err := e.db.SSTables()
	if err != nil {
		return nil, fmt.Errorf("state: list the tables: %w", err)
	}
	names := map[string]int64{}
	for _, table := range slices.Concat(levels...) {
		names[table.BackingSSTNum.String()+".sst"] = 0
		for _, id := range table.GetBlobReferenceFiles() {
			names[fmt.Sprintf("%06d.blob", uint64(id))] = 0
		}
	}
	return names, nil
}
