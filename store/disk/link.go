package disk

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Link creates a hard link, except on Windows. There, a file that is open under one name may not be
// deletable under another, so an engine and its checkpoints could not delete their files.
func (f osFS) Link(old, name string) error {
	if runtime.GOOS == "windows" {
		return &os.LinkError{Op: "link", Old: old, New: name, Err: errors.ErrUnsupported}
	}
	return f.FS.Link(old, name)
}

// Link adds a file to a checkpoint. It hides the cause of an error, so that Pebble always falls
// back to copying. Pebble would give up after EPERM, which is what most file systems without hard
// links return.
func (e *forEngine) Link(old, name string) error {
	if err := e.FS.Link(old, name); err != nil {
		return errors.New(err.Error())
	}
	return nil
}

// createCopy creates a file of a checkpoint. Its errors do not affect the engine.
func (e *forEngine) createCopy(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if isTable(name) {
		if err := e.checkSpace(e.PathJoin(e.dir, e.PathBase(name))); err != nil {
			return nil, err
		}
	}
	return e.FS.Create(name, c)
}

// checkSpace returns an error if a copy of a file would leave too little space for the store's own
// writes, which must not fail. It leaves half of the space at which a member starts refusing
// writes. Beyond the cap, a larger disk does not make those writes larger.
func (e *forEngine) checkSpace(name string) error {
	du, err := e.GetDiskUsage(e.dir)
	if err != nil {
		return nil
	}
	info, err := e.Stat(name)
	if err != nil {
		return err
	}
	if need := uint64(info.Size()) + min(du.TotalBytes/8, 256<<20); du.AvailBytes < need {
		return fmt.Errorf("the file system has no hard links, and a copy needs %d bytes, but only %d are free in %s", need, du.AvailBytes, e.dir)
	}
	return nil
}
