package sim

import (
	"errors"
	"io"

	"github.com/replkv/replkv/store/disk"
)

// size returns the size of a file, or -1 if it does not exist.
func size(fs *disk.Mem, name string) int64 {
	info, err := fs.Stat(name)
	if err != nil {
		return -1
	}
	return info.Size()
}

func readFile(fs *disk.Mem, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

func writeFile(fs *disk.Mem, name string, b []byte) error {
	f, err := fs.Create(name, "")
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	// Create has replaced the file. Unless the directory is synced, the next crash would bring back
	// the old one.
	return errors.Join(err, f.Sync(), f.Close(), disk.SyncDir(fs, fs.PathDir(name)))
}
