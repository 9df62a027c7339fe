package cluster_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

func noErrors(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// lacking returns a file system on which some kinds of operations fail with errno.
func lacking(fs disk.FS, kinds faultfs.Kind, errno syscall.Errno) disk.FS {
	f := faultfs.New(fs)
	f.SetFault(faultfs.Fail(&os.PathError{Op: "test", Err: errno}, faultfs.Of(kinds, "")))
	return f
}

// statFS reports what usage returns.
type statFS struct {
	disk.FS
	usage func() (vfs.DiskUsage, error)
}

func (f statFS) GetDiskUsage(string) (vfs.DiskUsage, error) { return f.usage() }
func (f statFS) Unwrap() vfs.FS                             { return f.FS }

// writeNoise sets n keys to 8 KiB that cannot be compressed.
func writeNoise(t *testing.T, db *replkv.DB, n int) {
	t.Helper()
	for i := range n {
		value := make([]byte, 8<<10)
		rand.Read(value)
		_, err := db.Set(t.Context(), fmt.Sprint(i), value)
		noErrors(t, err)
	}
}

// stateErrors is a log that fails the test if the state reports an error.
type stateErrors struct{ t *testing.T }

func (w stateErrors) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(`msg="state:`)) {
		w.t.Errorf("the state logged an unexpected error: %s", p)
	}
	return len(p), nil
}

// TestFileSystems runs a cluster through everything that handles files: truncation of the log, two
// snapshots, restarts, a backup, a restore and a recovery.
func TestFileSystems(t *testing.T) {
	sweep.Heavy(t)
	usage := func(err error) func(*testing.T, disk.FS) disk.FS {
		return func(_ *testing.T, fs disk.FS) disk.FS {
			return statFS{fs, func() (vfs.DiskUsage, error) { return vfs.DiskUsage{}, err }}
		}
	}
	without := func(kinds faultfs.Kind, errno syscall.Errno) func(*testing.T, disk.FS) disk.FS {
		return func(_ *testing.T, fs disk.FS) disk.FS { return lacking(fs, kinds, errno) }
	}
	for name, wrap := range map[string]func(*testing.T, disk.FS) disk.FS{
		"Windows":                  func(t *testing.T, fs disk.FS) disk.FS { return newWinFS(t, fs) },
		"link is not permitted":    without(faultfs.Link, syscall.EPERM),
		"link finds no file":       without(faultfs.Link, syscall.ENOENT),
		"only files can be synced": without(faultfs.SyncDir, syscall.EINVAL),
		"nothing is implemented":   without(faultfs.Link|faultfs.SyncDir|faultfs.Preallocate, syscall.ENOSYS),
		"statfs fails":             usage(syscall.ENOSYS),
		"statfs reports zeros":     usage(nil),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := assemble(t, 3, WithConfig(func(i int, cfg *replkv.Config) {
					smallLogs(i, cfg)
					cfg.Logger = slog.New(slog.NewTextHandler(stateErrors{t}, &slog.HandlerOptions{Level: slog.LevelError}))
				}))
				c.in.Edges = func(_ int, e *hook.Edges) {
					e.FS = wrap(t, e.FS)
					e.TrailingLogs = 1
					e.SmallPieces = true
				}
				for i := range 3 {
					c.Restart(i)
				}
				for range 2 {
					c.Quiesce() // the leader keeps its log for a follower that has received a snapshot until it has caught up
					c.Stop(2)
					missed := c.DB(2).Status().LastLogIndex + 1
					c.wait("the logs to be truncated", func() bool {
						writeNoise(t, c.DB(0), 10)
						return min(hook.Inspect(c.DB(0)).FirstIndex(), hook.Inspect(c.DB(1)).FirstIndex()) > missed
					})
					c.Restart(2)
					c.wait("the snapshot", func() bool { return c.DB(2).Metrics().SnapshotsInstalled > 0 })
				}
				noErrors(t, c.CheckEqual())
				var backup bytes.Buffer
				_, err := c.DB(2).Backup(t.Context(), &backup)
				noErrors(t, err)
				want, err := c.DB(2).Get(t.Context(), "9")
				noErrors(t, err)
				c.Stop(2)

				edges := hook.Edges{FS: wrap(t, c.in.Members[2].FS)}
				restored := hook.WithEdges(replkv.Config{Dir: "restored"}, edges)
				recovered := hook.WithEdges(replkv.Config{Dir: "recovered"}, edges)
				_, err = replkv.Restore(t.Context(), restored, &backup)
				noErrors(t, err)
				_, err = replkv.Recover(t.Context(), recovered, "data")
				noErrors(t, err)
				for _, cfg := range []replkv.Config{restored, recovered} {
					db, err := replkv.Open(cfg)
					noErrors(t, err)
					got, err := db.Get(t.Context(), "9")
					noErrors(t, err, db.Close())
					if !bytes.Equal(got.Value, want.Value) {
						t.Errorf("%s has a different value", cfg.Dir)
					}
				}
			})
		})
	}
}

// TestLogTruncatedDuringRead checks that the log leaves a file alone while it is being read, as
// Windows requires, and deletes it afterwards.
func TestLogTruncatedDuringRead(t *testing.T) {
	fs := faultfs.New(newWinFS(t, disk.NewMem()))
	l, err := raftlog.Open("log", raftlog.Options{FS: fs, SegmentBytes: 1000, CacheBytes: -1})
	noErrors(t, err)
	defer l.Close()
	for i := range uint64(6) {
		noErrors(t, l.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 1000)}))
	}
	hang := faultfs.NewHang(faultfs.Of(faultfs.Read, "00000001-"))
	defer hang.Release()
	fs.SetFault(hang.Fault)
	read := make(chan error, 1)
	go func() { read <- l.GetLog(1, new(raft.Log)) }()
	<-hang.Reached()
	noErrors(t, l.DeleteRange(1, 4))
	hang.Release()
	noErrors(t, <-read)
	if names, err := fs.List("log"); err != nil || strings.Contains(fmt.Sprint(names), "00000001-") {
		t.Errorf("the file is still there: %v, %v", names, err)
	}
}

// openAlone opens a store without peers on fs.
func openAlone(t *testing.T, fs disk.FS, cfg replkv.Config) *replkv.DB {
	t.Helper()
	cfg.Dir = "data"
	db, err := replkv.Open(hook.WithEdges(cfg, hook.Edges{FS: fs}))
	noErrors(t, err)
	t.Cleanup(func() { db.Close() })
	noErrors(t, db.Ready(t.Context()))
	return db
}

// TestCopiedCheckpointFails checks that an error in any file of a checkpoint fails only the backup.
func TestCopiedCheckpointFails(t *testing.T) {
	fs := faultfs.New(disk.NewMem())
	db := openAlone(t, lacking(fs, faultfs.Link, syscall.ENOTSUP), replkv.Config{})
	writeNoise(t, db, 3)
	for n := int64(1); ; n++ {
		var ops atomic.Int64
		fs.SetFault(faultfs.Fail(syscall.ENOSPC, func(o faultfs.Op) bool {
			return o.Is(faultfs.Create|faultfs.Write|faultfs.Syncs, "checkpoints") && ops.Add(1) == n
		}))
		_, err := db.Backup(t.Context(), io.Discard)
		if db.Err() != nil {
			t.Fatalf("an error in operation %d stopped the member: %v", n, db.Err())
		}
		if ops.Load() < n {
			noErrors(t, err)
			return
		}
	}
}

// TestCopiedCheckpointLeavesSpace checks that copies never take the space that the store needs.
func TestCopiedCheckpointLeavesSpace(t *testing.T) {
	mem := disk.NewMem()
	db := openAlone(t, lacking(mem, faultfs.Link, syscall.ENOTSUP), replkv.Config{})
	writeNoise(t, db, 3)
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 80 << 20, AvailBytes: 10 << 20})
	if _, err := db.Backup(t.Context(), io.Discard); err == nil || !strings.Contains(err.Error(), "no hard links") {
		t.Errorf("on a nearly full disk: %v", err)
	}
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 80 << 20, AvailBytes: 11 << 20})
	_, err := db.Backup(t.Context(), io.Discard)
	noErrors(t, err)
}

// TestStatfsComesAndGoes checks that a member neither keeps an old measurement nor stops measuring.
func TestStatfsComesAndGoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var works atomic.Bool
		c := assemble(t, 1)
		c.wrap = func(_ int, fs disk.FS) disk.FS {
			return statFS{fs, func() (vfs.DiskUsage, error) {
				if !works.Load() {
					return vfs.DiskUsage{}, syscall.EIO
				}
				return vfs.DiskUsage{TotalBytes: 80 << 20, AvailBytes: 1 << 20}, nil
			}}
		}
		c.Restart(0)
		for _, full := range []bool{false, true, false} {
			works.Store(full)
			c.wait(fmt.Sprint("refusals to be ", full), func() bool {
				_, err := c.DB(0).Set(t.Context(), "k", nil)
				return errors.Is(err, replkv.ErrQuota) == full
			})
		}
	})
}

// TestBallastWithoutPreallocation checks that the ballast file takes up its space anyway.
func TestBallastWithoutPreallocation(t *testing.T) {
	mem := disk.NewMem()
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 25 << 20, AvailBytes: 25 << 20})
	openAlone(t, lacking(mem, faultfs.Preallocate, syscall.EOPNOTSUPP), replkv.Config{})
	info, err := mem.Stat("data/ballast")
	noErrors(t, err)
	if want := int64(25 << 20 / 10); info.Size() != want {
		t.Errorf("the ballast file has %d bytes, want %d", info.Size(), want)
	}
}
