package raftlog_test

import (
	"errors"
	"reflect"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

var termKey = []byte("CurrentTerm")

// termAfterPowerFailure returns the term that is on stable storage, or 0 if there is none.
func termAfterPowerFailure(t *testing.T, mem *disk.Mem) uint64 {
	t.Helper()
	return termOf(t, open(t, "log", raftlog.Options{FS: disk.CrashHard(mem)}))
}

func termOf(t *testing.T, l *raftlog.Log) uint64 {
	t.Helper()
	term, err := l.GetUint64(termKey)
	if !errors.Is(err, raftlog.ErrKeyNotFound) {
		must(t, err)
	}
	return term
}

// TestStableKilledThenPowerFailure kills a process at each file operation. The term that the next
// process reads must survive a power failure, both before and after that process sets it again.
func TestStableKilledThenPowerFailure(t *testing.T) {
	unsynced := 0
	for n, killed := 1, true; killed; n++ {
		mem := disk.NewMem()
		fs := faultfs.New(mem)
		fs.SetFault(faultfs.Fail(faultfs.ErrKilled, faultfs.From(n)))
		l, err := raftlog.Open("log", raftlog.Options{FS: fs, SegmentBytes: 1000})
		if err == nil {
			for term := uint64(1); term <= 4 && err == nil; term++ {
				entry := &raft.Log{Index: term, Term: term, Data: make([]byte, 600)}
				err = errors.Join(l.SetUint64(termKey, term), l.StoreLog(entry))
			}
			l.Close()
		}
		killed = err != nil
		durable := termAfterPowerFailure(t, mem)
		next := open(t, "log", raftlog.Options{FS: mem})
		want := termOf(t, next)
		if want != durable {
			unsynced++
		}
		for sets := range 3 {
			if got := termAfterPowerFailure(t, mem); got != want {
				t.Fatalf("killed at operation %d: after Open and %d Sets, a power failure leaves term %d, want %d", n, sets, got, want)
			}
			must(t, next.SetUint64(termKey, want))
		}
	}
	if unsynced == 0 {
		t.Error("no kill left a term that was written but not synced, want at least one")
	}
}

// TestFirstSetAlwaysWrites checks that Set does not rely on the sync in Open. After a failed sync,
// Linux may keep the data in its cache, and report success for the next sync without writing it.
func TestFirstSetAlwaysWrites(t *testing.T) {
	mem := disk.NewMem()
	fs := faultfs.New(mem)
	l := open(t, "log", raftlog.Options{FS: fs})
	fs.SetFault(faultfs.Fail(syscall.EIO, faultfs.Of(faultfs.Sync, "")))
	if err := l.SetUint64(termKey, 7); !errors.Is(err, syscall.EIO) {
		t.Fatalf("Set with a failing sync returned %v, want EIO", err)
	}
	l.Close()
	fs.SetFault(faultfs.Fail(faultfs.ErrSkip, faultfs.Of(faultfs.Sync, "")))
	l = open(t, "log", raftlog.Options{FS: fs})
	fs.SetFault(nil)
	if read, durable := termOf(t, l), termAfterPowerFailure(t, mem); read != 7 || durable != 0 {
		t.Fatalf("Open read term %d while term %d is durable, want 7 and 0", read, durable)
	}
	must(t, l.SetUint64(termKey, 7))
	if got := termAfterPowerFailure(t, mem); got != 7 {
		t.Errorf("after Set, a power failure leaves term %d, want 7", got)
	}
}

// TestSetSkipsOnlyUnchangedValues checks which Sets sync, and what Get returns after each one.
func TestSetSkipsOnlyUnchangedValues(t *testing.T) {
	fs := faultfs.New(disk.NewMem())
	l := open(t, "log", raftlog.Options{FS: fs})
	for i, step := range []struct {
		key   string
		value []byte
		syncs int
	}{
		{"a", []byte("1"), 1},
		{"a", []byte("1"), 0},
		{"a", []byte("2"), 1},
		{"b", nil, 1},
		{"b", nil, 0},
		{"b", []byte{}, 1},
		{"b", []byte{}, 0},
		{"b", nil, 1},
		{"c", []byte{}, 1},
		{"a", []byte("2"), 0},
		{"a", nil, 1},
	} {
		before := fs.Count(faultfs.Syncs)
		must(t, l.Set([]byte(step.key), step.value))
		if syncs := fs.Count(faultfs.Syncs) - before; syncs != step.syncs {
			t.Errorf("step %d: Set(%q, %#v) made %d syncs, want %d", i, step.key, step.value, syncs, step.syncs)
		}
		if got, err := l.Get([]byte(step.key)); err != nil || !reflect.DeepEqual(got, step.value) {
			t.Errorf("step %d: Get(%q) returned %#v, %v, want %#v", i, step.key, got, err, step.value)
		}
	}
}

// TestUnchangedSetReportsErrors checks that a failed or closed log also rejects a Set that would
// not need to write.
func TestUnchangedSetReportsErrors(t *testing.T) {
	fs := faultfs.New(disk.NewMem())
	l := open(t, "log", raftlog.Options{FS: fs})
	must(t, l.SetUint64(termKey, 1))
	fs.SetFault(faultfs.Fail(syscall.EIO, faultfs.Of(faultfs.Sync, "")))
	for _, term := range []uint64{2, 2, 1} {
		if err := l.SetUint64(termKey, term); !errors.Is(err, syscall.EIO) {
			t.Errorf("Set of term %d on a failed disk returned %v, want EIO", term, err)
		}
	}
	l = open(t, "log", raftlog.Options{FS: disk.NewMem()})
	must(t, l.SetUint64(termKey, 1), l.Close())
	if err := l.SetUint64(termKey, 1); !errors.Is(err, raftlog.ErrClosed) {
		t.Errorf("Set on a closed log returned %v, want ErrClosed", err)
	}
}
