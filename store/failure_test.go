package store

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestCallsReturnAfterFailure checks that a flush or compaction that has failed blocks no reader.
// Readers need Pebble's locks to open a snapshot, and to close a snapshot or an iterator.
func TestCallsReturnAfterFailure(t *testing.T) {
	for name, c := range map[string]struct {
		compaction bool
		when       func(faultfs.Op) bool
	}{
		"flush creates a table":       {false, faultfs.Of(faultfs.Create, ".sst")},
		"flush syncs a table":         {false, faultfs.Of(faultfs.Sync, ".sst")},
		"flush writes values":         {false, faultfs.Of(faultfs.Write, ".blob")},
		"flush writes the manifest":   {false, faultfs.Of(faultfs.Write, "MANIFEST")},
		"compaction reads a table":    {true, faultfs.Of(faultfs.Read, ".sst")},
		"compaction writes a table":   {true, faultfs.Of(faultfs.Write, ".sst")},
		"compaction syncs a manifest": {true, faultfs.Of(faultfs.Sync, "MANIFEST")},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			fs := faultfs.New(disk.NewMem())
			s, err := Open("state", Options{FS: fs})
			check(err)
			_, err = s.Apply([]Entry{openSessionEntry(1)})
			check(err)
			l, e := &loader{tb: t, s: s, index: 1}, s.eng.Load()
			view, err := s.View(0)
			check(err)
			it, err := e.db.NewIter(nil)
			check(err)
			for range 2 {
				l.fill(2000)
				check(e.flush(true))
			}
			work := func() error { return e.scheduler.Compact(t.Context(), []byte{0}, []byte{0xff}) }
			if !c.compaction {
				l.fill(2000)
				work = e.db.Flush
			}
			fs.SetFault(faultfs.Fail(syscall.EIO, c.when))
			if err := e.whileWell(work); !errors.Is(err, syscall.EIO) {
				t.Fatalf("got %v, want EIO", err)
			}

			closed := make(chan error, 1)
			go func() { // each call may fail, but must return
				it.Close()
				view.Close()
				s.Scan(kv.Prefix("k"), Page{})
				s.Changes(ChangesQuery{After: 1, Want: every})
				s.LeaseKeys(1)
				s.HashLeases()
				s.LiveSize()
				s.Flush()
				closed <- s.Close()
			}()
			select {
			case err := <-closed:
				if !errors.Is(err, ErrEngineLeft) {
					t.Errorf("Close: %v", err)
				}
			case <-time.After(20 * time.Second):
				t.Fatal("a call did not return")
			}
		})
	}
}
