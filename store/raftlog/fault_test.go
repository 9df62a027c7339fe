package raftlog_test

import (
	"math/rand/v2"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
)

// faultFS makes write operations fail with EIO, beginning with operation failAt. While hang is set,
// it blocks them instead.
type faultFS struct {
	vfs.FS
	ops    atomic.Int64
	failAt atomic.Int64 // 0 means never
	hang   atomic.Pointer[chan struct{}]
}

func (f *faultFS) step() error {
	if hang := f.hang.Load(); hang != nil {
		<-*hang
	}
	if n, at := f.ops.Add(1), f.failAt.Load(); at != 0 && n >= at {
		return syscall.EIO
	}
	return nil
}

func (f *faultFS) file(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &faultFile{file, f}, nil
}

func (f *faultFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.step(); err != nil {
		return nil, err
	}
	return f.file(f.FS.Create(name, c))
}

func (f *faultFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := f.step(); err != nil {
		return nil, err
	}
	return f.file(f.FS.OpenReadWrite(name, c, opts...))
}

func (f *faultFS) Rename(old, name string) error {
	if err := f.step(); err != nil {
		return err
	}
	return f.FS.Rename(old, name)
}

func (f *faultFS) Unwrap() vfs.FS { return f.FS }

type faultFile struct {
	vfs.File
	fs *faultFS
}

func (f *faultFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.fs.step(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, at)
}

func (f *faultFile) Sync() error {
	if err := f.fs.step(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *faultFile) SyncData() error {
	if err := f.fs.step(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func crashClone(fs *vfs.MemFS, seed uint64) *vfs.MemFS {
	return disk.CrashWith(fs, vfs.CrashCloneCfg{UnsyncedDataPercent: int(seed % 101), RNG: rand.New(rand.NewPCG(seed, 1))})
}
