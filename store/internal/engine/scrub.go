package engine

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

// Scrub verifies the checksums in the tables, value files and manifest. It calls progress with byte
// counts, and ends if that returns an error.
func (e *Engine) Scrub(fs disk.FS, progress func(done, total int64) error) error {
	if err := e.manifestSums.verify(); err != nil {
		return err
	}
	live, err := e.liveFiles()
	if err != nil {
		return err
	}
	var done, total int64
	for name := range live {
		if info, err := fs.Stat(fs.PathJoin(e.Dir, name)); err == nil { // scrubFile judges errors
			live[name] = info.Size()
			total += info.Size()
		}
	}
	for _, name := range slices.Sorted(maps.Keys(live)) {
		if err := progress(done, total); err != nil {
			return err
		}
		if err := e.WhileWell(func() error { return e.scrubFile(fs, name) }); err != nil {
			return err
		}
		done += live[name]
	}
	return progress(done, total)
}

// scrubFile verifies a file, unless a compaction has replaced it.
func (e *Engine) scrubFile(fs disk.FS, name string) error {
	// While the iterator is open, Pebble deletes no live file. On Windows, it could not delete an
	// open one.
	pin, err := e.DB.NewIter(nil)
	if err != nil {
		return err
	}
	defer pin.Close()
	path := fs.PathJoin(e.Dir, name)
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

// checkMarker returns an error if dir has tables, but not the marker that names their manifest.
// Pebble would begin a new database there, and delete the tables.
func checkMarker(fs disk.FS, dir string) error {
	const marker = "marker.manifest."
	names, err := fs.List(dir)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) { // a new database has no directory yet
		return err
	}
	if slices.ContainsFunc(names, func(n string) bool { return strings.HasSuffix(n, ".sst") }) &&
		!slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, marker) }) {
		return fmt.Errorf("%w: the file %s* is missing; put it back, or restore a backup", kv.ErrCorrupt, fs.PathJoin(dir, marker))
	}
	return nil
}

// CheckComplete returns an error if a file in use is missing. When Pebble opens a database, it
// looks only for its tables, and not for its value files. Call it before the first write.
func (e *Engine) CheckComplete(fs disk.FS) error {
	pin, err := e.DB.NewIter(nil) // see scrubFile
	if err != nil {
		return err
	}
	defer pin.Close()
	live, err := e.liveFiles()
	if err != nil {
		return err
	}
	names, err := fs.List(e.Dir)
	if err != nil {
		return fmt.Errorf("state: %w", err)
	}
	for _, name := range names {
		delete(live, name)
	}
	for _, name := range slices.Sorted(maps.Keys(live)) {
		if strings.HasSuffix(name, ".blob") { // a compaction may have replaced a table meanwhile
			return fmt.Errorf("%w: state: the file %s is missing; put it back, or create an empty file of that name to read the keys that are left", kv.ErrCorrupt, fs.PathJoin(e.Dir, name))
		}
	}
	return nil
}

// liveFiles returns the names of the tables and value files in use, each with the size 0. A value
// file is named after its ID, because the engine never rewrites one.
func (e *Engine) liveFiles() (map[string]int64, error) {
	levels, err := e.DB.SSTables()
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
