package disk_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// Pebble's Open lists the directory once more at its end, when a compaction may be running.
func TestOnlyLastListingOfOpenIsFatal(t *testing.T) {
	faulty := faultfs.New(disk.NewMem())
	if err := errors.Join(disk.MkdirAll(faulty, "db"), disk.Mark(faulty, "db/000001.sst")); err != nil {
		t.Fatal(err)
	}
	var fatal error
	fs, opened, _, _ := disk.ForEngine(faulty, "db", nil, func(err error) { fatal = err })
	faulty.SetFault(faultfs.Fail(syscall.EIO, faultfs.Of(faultfs.Read, "db")))
	list := func(when string, want error) {
		fatal = nil
		if _, err := fs.List("db"); err == nil || !errors.Is(fatal, want) {
			t.Errorf("%s, List returns %v, and the fatal error is %v, want %v", when, err, fatal, want)
		}
	}
	list("before the first write", nil)
	f, err := fs.Create("db/MANIFEST-000002", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	list("after the first write", syscall.EIO)
	opened()
	list("after Open", nil)
}
