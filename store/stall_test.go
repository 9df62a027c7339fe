package store

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestStalledCallsReturn checks that the calls that are waiting in a write stall return if the
// flush fails, and that no scan succeeds without the rows that could not be written. Reads that
// need no rows do not wait.
func TestStalledCallsReturn(t *testing.T) {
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
	calls := map[string]chan error{}
	start := func(name string, call func() error) {
		done := make(chan error, 1)
		calls[name] = done
		go func() { done <- call() }()
	}
	start("Apply", func() error {
		_, err := s.Apply([]Entry{openSessionEntry(1)})
		sets := []*command.Op{{Kind: command.Set, Key: []byte("k"), Value: make([]byte, 10_000)}}
		for i := range e.index.TestHooks().Stats().MergedKeys { // a scan of all keys has to write their rows
			sets = append(sets, setOp(fmt.Sprint(i), ""))
		}
		for i := uint64(2); err == nil; i++ {
			_, err = s.Apply([]Entry{encodeEntry(i, encodeBatch(testSession, i, i-1, sets...))})
		}
		return err
	})
	tick := time.Tick(time.Millisecond)
	for !e.Stalled() {
		<-tick
	}
	if items, _, _, err := s.Scan(kv.Prefix("k"), Page{}); err != nil || len(items) != 1 {
		t.Errorf("a small scan finds %d items, %v", len(items), err)
	}
	refs := e.TestHooks().Refs.Load()
	for i := range 3 {
		start(fmt.Sprint("Scan ", i), func() error { _, _, _, err := s.Scan(kv.All(), Page{}); return err })
	}
	start("ReadTxn", func() error { _, err := s.ReadTxn(&kv.Txn{Then: []kv.Op{kv.GetOp(kv.All())}}); return err })
	start("Checkpoint", func() error { _, err := s.Checkpoint(); return err })
	for !e.index.TestHooks().WritingRows() { // until a scan is writing rows
		<-tick
	}
	start("Sweep", s.Sweep)
	for e.TestHooks().Refs.Load() < refs+6 { // until all of them use the engine
		<-tick
	}
	start("Advance", func() error { return s.Advance(1<<40, 1) })
	close(fail)
	timeout := time.After(20 * time.Second)
	for name, done := range calls {
		select {
		case err := <-done:
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("%s: %v, want EIO", name, err)
			}
		case <-timeout:
			t.Fatalf("%s did not return", name)
		}
	}
	if err := s.Close(); !errors.Is(err, ErrEngineLeft) {
		t.Errorf("Close: %v, want ErrEngineLeft", err)
	}
}

// TestCompactionExceedsDiskQuota checks that an exceeded quota counts as a full disk, which a
// compaction survives.
func TestCompactionExceedsDiskQuota(t *testing.T) {
	sweep.Heavy(t)
	fs := faultfs.New(disk.NewMem())
	s := openMem(t, fs)
	if _, err := s.Apply([]Entry{openSessionEntry(1)}); err != nil {
		t.Fatal(err)
	}
	l, e := &loader{tb: t, s: s, index: 1}, s.eng.Load()
	// The fault hits only once, because a compaction in the background may come first, and would
	// then be retried for as long as it fails. Such a compaction may also leave nothing to write.
	var hit atomic.Bool
	once := func(o faultfs.Op) error {
		if o.Is(faultfs.Create, ".sst") && !hit.Swap(true) {
			return syscall.EDQUOT
		}
		return nil
	}
	for try := 0; try < 20 && !hit.Load(); try++ {
		for range 2 {
			l.fill(2000)
			if err := e.flushAll(); err != nil {
				t.Fatal(err)
			}
		}
		fs.SetFault(once)
		if err := e.Compact(t.Context(), []byte{0}, []byte{0xff}); err != nil && !errors.Is(err, syscall.EDQUOT) {
			t.Fatalf("got %v, want EDQUOT", err)
		}
		fs.SetFault(nil)
	}
	if !hit.Load() {
		t.Fatal("no compaction has met the quota")
	}
	if err := e.Compact(t.Context(), []byte{0}, []byte{0xff}); err != nil || s.Err() != nil {
		t.Errorf("with enough space: %v, %v", err, s.Err())
	}
}
