package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestUnreadValuesLeaveThePageCache checks that older blob files stay cached only if blob files are being read.
func TestUnreadValuesLeaveThePageCache(t *testing.T) {
	sweep.Heavy(t)
	var fs unix.Statfs_t
	if unix.Statfs(t.TempDir(), &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		t.Skip("this file system may keep its files in memory")
	}
	for _, read := range []bool{false, true} {
		dir := t.TempDir()
		name := func(i int) string { return filepath.Join(dir, fmt.Sprint(i, ".blob")) }
		e, _, _, _ := ForEngine(vfs.Default, dir, nil, func(err error) { t.Error(err) })
		for i := range cachedValueFiles + 1 {
			f, err := e.Create(name(i), flushCategory)
			if err != nil {
				t.Fatal(err)
			}
			_, err = f.Write(make([]byte, 64<<10))
			if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
				t.Fatal(err)
			}
			if read && i == 2 {
				_, _ = e.Open(name(i)) // reads the end of the file, and rejects it
			}
		}
		first := cached(t, name(0))
		if !cached(t, name(1)) {
			t.Skip("the kernel has emptied its cache")
		}
		if first != read {
			t.Errorf("a blob file was read: %v; the oldest one is cached: %v", read, first)
		}
	}
}

// cached reports whether the first page of a file is in the page cache.
func cached(t *testing.T, name string) bool {
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	page, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(page)
	var flags byte
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), 1, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		t.Fatal(errno)
	}
	return flags&1 != 0
}
