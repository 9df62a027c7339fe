package disk

import (
	"os"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/internal/oserr"
)

// osFS is the operating system's file system. An engine cannot continue if it fails to open a file.
// Therefore, if the process has run out of file descriptors, usually because of network
// connections, osFS waits until one is available. In addition, each open store keeps some
// descriptors in reserve.
type osFS struct{ vfs.FS }

const (
	// spareFiles is how many descriptors each open store keeps in reserve. A flush and a few
	// compactions together open fewer files than that, whatever the size of the state.
	spareFiles = 16
	// descriptorTimeout limits how long to wait for a descriptor.
	descriptorTimeout = 10 * time.Second
)

func (f osFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return whenFree(func() (vfs.File, error) { return f.FS.Create(name, c) })
}

func (f osFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return whenFree(func() (vfs.File, error) { return f.FS.Open(name, opts...) })
}

func (f osFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return whenFree(func() (vfs.File, error) { return f.FS.OpenReadWrite(name, c, opts...) })
}

func (f osFS) OpenDir(name string) (vfs.File, error) {
	return whenFree(func() (vfs.File, error) { return f.FS.OpenDir(name) })
}

func (f osFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.ReuseForWrite(old, name, c)
	if !NoDescriptors(err) {
		return file, err
	}
	return f.OpenReadWrite(name, c) // old has already been renamed
}

func (f osFS) List(dir string) ([]string, error) {
	return whenFree(func() ([]string, error) { return f.FS.List(dir) })
}

// Unwrap returns the wrapped file system.
func (f osFS) Unwrap() vfs.FS { return f.FS }

// whenFree calls open, and keeps retrying for a while if no descriptor is available.
func whenFree[T any](open func() (T, error)) (T, error) {
	v, err := open()
	for end := time.Now().Add(descriptorTimeout); NoDescriptors(err) && time.Now().Before(end); {
		spares.release()
		if v, err = open(); NoDescriptors(err) {
			<-time.NewTimer(10 * time.Millisecond).C
		}
	}
	spares.fill()
	return v, err
}

// NoDescriptors reports whether err means that the process or the machine has run out of file
// descriptors.
func NoDescriptors(err error) bool { return oserr.NoDescriptors(err) }

// NoResources reports whether err means that the process or the machine has run out of file
// descriptors or memory. Such an error does not indicate a problem with the disk.
func NoResources(err error) bool { return oserr.NoDescriptors(err) || oserr.NoMemory(err) }

// reserve holds open file descriptors, which are released when no others are available.
type reserve struct {
	mu    sync.Mutex // protects the fields below
	want  int
	files []*os.File
}

var spares reserve

// grow changes the number of reserved descriptors by n.
func (r *reserve) grow(n int) {
	r.mu.Lock()
	r.want += n
	for len(r.files) > r.want {
		r.dropLocked()
	}
	r.mu.Unlock()
	r.fill()
}

func (r *reserve) dropLocked() {
	last := len(r.files) - 1
	r.files[last].Close()
	r.files = slices.Delete(r.files, last, last+1)
}

// release returns one descriptor to the process.
func (r *reserve) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.files) > 0 {
		r.dropLocked()
	}
}

// fill opens descriptors until the reserve is full or no more are available.
func (r *reserve) fill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.files) < r.want {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return
		}
		r.files = append(r.files, f)
	}
}
