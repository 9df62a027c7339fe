package store

import (
	"testing"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestMarkersFollowDurableNames checks that every name in the engine's directory is durable when
// Pebble creates a marker, whether package disk syncs the directory for that marker or not. A power
// failure may keep the marker, and lose any name that has not been synced.
func TestMarkersFollowDurableNames(t *testing.T) {
	mem := disk.NewMem()
	fs := faultfs.New(mem)
	markers := 0
	fs.SetFault(func(o faultfs.Op) error {
		if !o.Is(faultfs.Create, "marker.") {
			return nil
		}
		markers++
		dir := mem.PathDir(o.Path)
		names, err := mem.List(dir)
		if err != nil {
			return err
		}
		left := disk.CrashHard(mem)
		for _, name := range names {
			if _, err := left.Stat(mem.PathJoin(dir, name)); err != nil && name != "LOCK" {
				t.Errorf("%s is created while a power failure would lose %s, want it to be durable", o.Path, name)
			}
		}
		return nil
	})
	for range 2 {
		if err := openMem(t, fs).Close(); err != nil {
			t.Fatal(err)
		}
	}
	if markers < 2 {
		t.Errorf("Pebble created %d markers, want at least those for the manifest and the format", markers)
	}
}
