package raftlog_test

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

// TestKilledThenPowerFailure kills a process at each file operation. The entries that the next
// process finds, and those that it appends, must survive a power failure.
func TestKilledThenPowerFailure(t *testing.T) {
	appendTo := func(l *raftlog.Log) error {
		last, _ := l.LastIndex()
		return l.StoreLog(&raft.Log{Index: last + 1, Term: 1, Data: make([]byte, 600)})
	}
	for n, killed := 1, true; killed; n++ {
		mem := disk.NewMem()
		fs := faultfs.New(mem)
		fs.SetFault(faultfs.Fail(faultfs.ErrKilled, faultfs.From(n)))
		l, err := raftlog.Open("a/b/log", raftlog.Options{FS: fs, SegmentBytes: 1000})
		if err == nil {
			for i := 0; i < 5 && err == nil; i++ {
				err = appendTo(l)
			}
			l.Close()
		}
		killed = err != nil
		next := open(t, "a/b/log", raftlog.Options{FS: mem})
		for range 2 {
			want, _ := next.LastIndex()
			if got, _ := open(t, "a/b/log", raftlog.Options{FS: disk.CrashHard(mem)}).LastIndex(); got != want {
				t.Fatalf("killed at operation %d: the log ended at %d, but a power failure leaves %d", n, want, got)
			}
			must(t, appendTo(next))
		}
	}
}

// TestFileSystemsOwnFiles checks that Open ignores the names that NFS, FUSE and ext4 add to a
// directory.
func TestFileSystemsOwnFiles(t *testing.T) {
	fs := disk.NewMem()
	must(t, disk.MkdirAll(fs, "log/lost+found"), disk.Mark(fs, "log/.nfs000000000001"), disk.Mark(fs, "log/.fuse_hidden0001"))
	must(t, open(t, "log", raftlog.Options{FS: fs}).StoreLog(&raft.Log{Index: 1, Term: 1}))
}
