package boltlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/oserr"
)

// fileName is the name that hashicorp's own programs use.
const fileName = "raft.db"

// file is an open bolt file with its raft-boltdb store.
type file struct {
	*raftboltdb.BoltStore
	os *os.File // opened by bolt
}

// openFile opens a bolt file, creating it if it does not exist.
func openFile(path string, lockTimeout time.Duration) (*file, error) {
	f := &file{}
	err := protect(func() (err error) {
		f.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: f.options(lockTimeout)})
		return err
	})
	if errors.Is(err, errPanicked) && f.os != nil {
		f.abandon() // otherwise, the file would stay locked
	}
	if err != nil {
		return nil, marked(err)
	}
	return f, nil
}

// options returns bolt's options. Syncing stays enabled, and the free list is stored on disk. If it
// were not, Open and failed writes would scan the file on one of bolt's own goroutines, where a
// damaged page would cause a panic that ends the process.
func (f *file) options(lockTimeout time.Duration) *bbolt.Options {
	o := &bbolt.Options{
		Timeout:      lockTimeout,
		FreelistType: bbolt.FreelistMapType, // the array type becomes slow after many deletions
		NoStatistics: true,
	}
	o.OpenFile = func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		if f.os, err = os.OpenFile(name, flag, mode); err != nil {
			return nil, err
		}
		// raft-boltdb commits a transaction to create its buckets, unless it finds ReadOnly set after
		// bolt has opened the file. That would change a file that is only being inspected. bolt has
		// already read the option, so the file stays writable.
		info, err := f.os.Stat()
		o.ReadOnly = err == nil && info.Size() > 0
		return f.os, nil
	}
	return o
}

// abandon releases the file and the lock after a panic, when bolt's Close might wait forever for
// bolt's own locks. The memory map remains until the process exits.
func (f *file) abandon() error { return errors.Join(unlock(f.os), f.os.Close()) }

// createFile creates the file if it does not exist. The caller must sync the directory. bolt writes a
// new file in several steps, and cannot open a file that a crash has left unfinished. createFile
// therefore builds the file under a temporary name and then links it to path. If another process
// has created path first, linking does not replace its file. The temporary name is unique, so that
// two processes never build the same file.
func createFile(path string, lockTimeout time.Duration, link func(old, name string) error) error {
	info, err := os.Stat(path)
	if err == nil && info.Size() == 0 {
		return fmt.Errorf("%w: %s is empty", kv.ErrCorrupt, path) // bolt would start a new log
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, removeUnfinished(path))
	}
	if err := removeUnfinished(path); err != nil {
		return err
	}
	unfinished, err := beginFile(path)
	if err != nil {
		return err
	}
	if err := writeEmpty(unfinished, lockTimeout); err != nil {
		return err
	}
	err = link(unfinished, path)
	if err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
		err = renameIfAbsent(unfinished, path)
	}
	if errors.Is(err, fs.ErrNotExist) { // another process removed it, and has created the file or is about to
		return createFile(path, lockTimeout, link)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return removeFile(unfinished)
}

// renameIfAbsent takes the place of os.Link on a file system without hard links. It locks the
// directory, because renaming would replace a file that another process has just created.
func renameIfAbsent(old, name string) (err error) {
	lock, err := disk.Lock(disk.Default, filepath.Dir(name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Rename(old, name)
}

// beginFile creates an empty file with a unique name.
func beginFile(path string) (name string, err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".new-*")
	if err != nil {
		return "", err
	}
	return f.Name(), f.Close()
}

// removeUnfinished removes the files left by interrupted creations.
func removeUnfinished(path string) error {
	entries, err := os.ReadDir(filepath.Dir(path))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), filepath.Base(path)+".new") {
			err = errors.Join(err, removeFile(filepath.Join(filepath.Dir(path), e.Name())))
		}
	}
	return err
}

func writeEmpty(path string, lockTimeout time.Duration) error {
	f, err := openFile(path, lockTimeout)
	if err != nil {
		return err
	}
	return errors.Join(f.Set(formatKey, encodeFormat(formatVersion)), f.Close())
}

// removeFile removes a temporary name. Windows refuses while another Open uses the file, so a later Open removes it.
func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) && !oserr.Locked(err) {
		return err
	}
	return nil
}
