package disk_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// Pebble's Open lists the directory once more at its end, when a compaction may be running. An error
// would make that compaction panic, and a halt would keep the directory locked.
func TestOnlyLastListingOfOpenHidesItsError(t *testing.T) {
	faulty := faultfs.New(disk.NewMem())
	if err := errors.Join(disk.MkdirAll(faulty, "db"), disk.Mark(faulty, "db/000001.sst")); err != nil {
		t.Fatal(err)
	}
	fs, opened, _, _ := disk.ForEngine(faulty, "db", nil, func(err error) { t.Errorf("the engine halts: %v", err) })
	faulty.SetFault(faultfs.Fail(syscall.EIO, faultfs.Of(faultfs.Read, "db")))
	list := func(when string, want error) {
		if names, err := fs.List("db"); len(names) > 0 || !errors.Is(err, want) {
			t.Errorf("%s, List returns %q and %v, want %v", when, names, err, want)
		}
	}
	list("before the first write", syscall.EIO)
	f, err := fs.Create("db/MANIFEST-000002", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	list("after the first write", nil)
	opened()
	list("after Open", syscall.EIO)
}
