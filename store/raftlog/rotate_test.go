package raftlog_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

// TestFullDiskAtRotation checks that a log that cannot start a new file fails, but keeps what it
// has acknowledged.
func TestFullDiskAtRotation(t *testing.T) {
	sweep.Heavy(t)
	mem := disk.NewMem()
	fs := faultfs.New(mem)
	fatal := make(chan error, 10)
	l := open(t, "log", raftlog.Options{FS: fs, SegmentBytes: 1 << 20, OnFatal: func(err error) { fatal <- err }})
	full := faultfs.Of(faultfs.Create, ".log")
	fs.SetFault(faultfs.Fail(syscall.ENOSPC, full))
	var acked uint64
	var err error
	for err == nil {
		if acked > 1000 {
			t.Fatal("no new file was started")
		}
		if err = l.StoreLog(&raft.Log{Index: acked + 1, Term: 1, Data: make([]byte, 64<<10)}); err == nil {
			acked++
		}
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("StoreLog = %v", err)
	}
	if err := <-fatal; !errors.Is(err, syscall.ENOSPC) || len(fatal) > 0 {
		t.Errorf("OnFatal(%v), and %d more", err, len(fatal))
	}
	if again := l.SetUint64([]byte("k"), 1); !errors.Is(again, syscall.ENOSPC) {
		t.Errorf("SetUint64 = %v", again)
	}
	if err := l.Close(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Close = %v", err)
	}
	after := open(t, "log", raftlog.Options{FS: disk.Crash(mem, 1)})
	if last, _ := after.LastIndex(); last < acked || acked == 0 {
		t.Errorf("the log ends at %d, acknowledged %d", last, acked)
	}
}

// TestTornHeadOverOldFrame tears each write right after the head of its frame. A reused file has the content of an old
// frame there, which must not come back.
func TestTornHeadOverOldFrame(t *testing.T) {
	mem := disk.NewMem()
	fs := faultfs.New(mem)
	l := open(t, "log", raftlog.Options{FS: fs, SegmentBytes: 4096})
	var acked uint64
	fs.SetFault(func(o faultfs.Op) error {
		if !o.Is(faultfs.Sync, ".log") {
			return nil
		}
		left := disk.CrashHard(mem)
		written, _ := disk.ReadFile(mem, o.Path, 1<<20)
		synced, err := disk.ReadFile(left, o.Path, 1<<20)
		at := 0
		for at < len(synced) && synced[at] == written[at] {
			at++
		}
		const head = 33
		if err != nil || at+head > len(synced) {
			return nil
		}
		copy(synced[at:at+head], written[at:])
		if err := disk.WriteFile(left, o.Path, synced); err != nil {
			return err
		}
		after, err := raftlog.Open("log", raftlog.Options{FS: left})
		if err != nil {
			return err
		}
		var entry raft.Log
		if term, _ := after.GetUint64([]byte("term")); term < acked {
			t.Errorf("the term is %d, but was %d", term, acked)
		}
		if after.GetLog(1, &entry) == nil && entry.Term < acked {
			t.Errorf("the deleted entry of term %d is back in term %d", entry.Term, acked)
		}
		return after.Close()
	})
	for term := uint64(1); term < 8; term++ {
		err := errors.Join(l.DeleteRange(1, 1), l.SetUint64([]byte("term"), term))
		acked = term
		if err = errors.Join(err, l.StoreLog(&raft.Log{Index: 1, Term: term})); err != nil {
			t.Fatal(err)
		}
	}
	fs.SetFault(nil)
}

// TestWriteNeedsAtMostTwoSyncs matters on a slow disk, where WriteDeadline limits a whole write.
func TestWriteNeedsAtMostTwoSyncs(t *testing.T) {
	fs := faultfs.New(disk.NewMem())
	l := open(t, "log", raftlog.Options{FS: fs, SegmentBytes: 4096})
	syncs, renames := 0, 0
	fs.SetFault(func(o faultfs.Op) error {
		if o.Is(faultfs.Sync, ".log") {
			syncs++
		} else if o.Is(faultfs.Rename, ".log") {
			renames++
		}
		return nil
	})
	defer fs.SetFault(nil)
	for index := uint64(1); index < 100; index++ {
		var err error
		if index%40 == 1 {
			err = l.SetUint64([]byte("term"), index)
		}
		if index%10 == 0 {
			first, _ := l.FirstIndex()
			err = l.DeleteRange(first, index-3)
		}
		syncs = 0
		if err = errors.Join(err, l.StoreLog(&raft.Log{Index: index, Data: make([]byte, 1000)})); err != nil || syncs > 2 {
			t.Fatalf("entry %d: %d syncs, %v", index, syncs, err)
		}
	}
	if renames < 5 {
		t.Errorf("only %d files were reused", renames)
	}
}
