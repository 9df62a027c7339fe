package store

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

const firstEngine = "state/" + enginePrefix + "000001"

// failNthRead fails the n-th operation that reads path itself.
func failNthRead(mem disk.FS, path string, n int32) disk.FS {
	var reads atomic.Int32
	fs := faultfs.New(mem)
	fs.SetFault(faultfs.Fail(syscall.EIO, func(o faultfs.Op) bool { return o.Kind == faultfs.Read && o.Path == path && reads.Add(1) == n }))
	return fs
}

// Without its marker, Pebble begins a new database and deletes the tables.
func TestListErrorHidesNoMissingMarker(t *testing.T) {
	for n := range int32(6) {
		mem := disk.NewMem()
		s, err := Open("state", Options{FS: mem})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.eng.Load().DB.Set([]byte("key"), nil, pebble.NoSync), s.eng.Load().DB.Flush(), s.Close()); err != nil {
			t.Fatal(err)
		}
		names, _ := mem.List(firstEngine)
		marker := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, "marker.manifest.") })
		if err := mem.Remove(mem.PathJoin(firstEngine, names[marker])); err != nil {
			t.Fatal(err)
		}
		if s, err = Open("state", Options{FS: failNthRead(mem, firstEngine, n)}); err == nil {
			s.Close()
			t.Errorf("read %d has failed, and Open begins an empty state", n)
		}
	}
}

func TestListErrorIsNoDamage(t *testing.T) {
	mem := disk.NewMem()
	if err := disk.MkdirAll(mem, firstEngine); err != nil { // a crash in the first Open leaves this
		t.Fatal(err)
	}
	_, err := Open("state", Options{FS: failNthRead(mem, firstEngine, 1)})
	if !errors.Is(err, syscall.EIO) || errors.Is(err, kv.ErrCorrupt) {
		t.Errorf("got %v, want only an I/O error", err)
	}
}
