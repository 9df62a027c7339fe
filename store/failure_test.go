package store

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestCallsReturnAfterFailure checks that a flush or compaction that has failed blocks no reader.
// Readers need Pebble's locks to open a snapshot, and to close a snapshot or an iterator.
func TestCallsReturnAfterFailure(t *testing.T) {
	sweep.Heavy(t)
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
			it, err := e.DB.NewIter(nil)
			check(err)
			for range 2 {
				l.fill(2000)
				check(e.flushAll())
			}
			work := func() error { return e.TestHooks().Scheduler.Compact(t.Context(), []byte{0}, []byte{0xff}) }
			if !c.compaction {
				l.fill(2000)
				work = e.DB.Flush
			}
			fs.SetFault(faultfs.Fail(syscall.EIO, c.when))
			if err := e.WhileWell(work); !errors.Is(err, syscall.EIO) {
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
				if !errors.Is(err, ErrEngineLeft) || !errors.Is(err, syscall.EIO) {
					t.Errorf("Close: %v, want ErrEngineLeft with its cause", err)
				}
			case <-time.After(20 * time.Second):
				t.Fatal("a call did not return")
			}
		})
	}
}

// TestFailureDuringStall checks that Close and new scans do not wait for an Apply that is waiting for
// a flush that fails.
func TestFailureDuringStall(t *testing.T) {
	fs := faultfs.New(disk.NewMem())
	s, err := Open("state", Options{FS: fs, MemTableBytes: 128 << 10})
	if err != nil {
		t.Fatal(err)
	}
	e, fail := s.eng.Load(), make(chan struct{})
	fs.SetFault(func(o faultfs.Op) error {
		if !o.Is(faultfs.Sync, ".sst") {
			return nil
		}
		<-fail
		return syscall.EIO
	})
	go func() {
		_, err := s.Apply([]Entry{openSessionEntry(1)})
		set := &command.Op{Kind: command.Set, Key: []byte("k"), Value: make([]byte, 10_000)}
		for i := uint64(2); err == nil; i++ {
			_, err = s.Apply([]Entry{encodeEntry(i, encodeBatch(testSession, i, i-1, set))})
		}
	}()
	for tick := time.Tick(time.Millisecond); !e.Stalled(); {
		<-tick
	}
	done := make(chan error, 2)
	go func() { done <- s.Close() }()
	<-s.janitor.ctx.Done() // Close has begun
	close(fail)
	<-e.TestHooks().Failed
	go func() {
		_, _, _, err := s.Scan(kv.Prefix("k"), Page{})
		done <- err
	}()
	for range 2 {
		select {
		case err := <-done:
			if err == nil {
				t.Error("a call succeeded")
			}
		case <-time.After(20 * time.Second):
			t.Fatal("a call did not return")
		}
	}
}
