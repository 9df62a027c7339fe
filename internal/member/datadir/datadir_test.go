package datadir

import (
	"errors"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

func config(fs disk.FS) Config {
	logger := slog.New(slog.DiscardHandler)
	return Config{FS: fs, Dir: "data", ID: "a", Addr: "a:1", First: []kv.Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}},
		Logger: logger,
		LogStore: func(dir string) (raftlog.Store, error) {
			return raftlog.Open(dir, raftlog.Options{FS: fs, Logger: logger})
		}}
}

// life opens the directory three times. Each time, it records that the cluster knows the current
// start.
func life(fs *faultfs.FS) error {
	for range 3 {
		d, err := Open(config(fs))
		if err != nil {
			return err
		}
		if _, err := d.Identity.Announce(); err != nil {
			return errors.Join(err, d.Close())
		}
		if err := d.Identity.Known(); err != nil {
			return errors.Join(err, d.Close())
		}
		if err := d.Close(); err != nil || fs.Crashed() {
			return err
		}
	}
	return nil
}

// TestCrashPoints checks that the directory can be opened after a crash at any disk operation. The
// first log entry must exist, and every start must have a new number.
func TestCrashPoints(t *testing.T) {
	sweep.Heavy(t)
	count := faultfs.New(disk.NewMem())
	if err := life(count); err != nil {
		t.Fatal(err)
	}
	for k := 0; k <= count.Ops(); k += sweep.Size(3, 1) {
		mem := disk.NewMem()
		fs := faultfs.New(mem)
		var left disk.FS
		fs.CrashAfter(k, func() { left = disk.Crash(mem, uint64(k)) })
		if err := life(fs); err != nil && !fs.Crashed() {
			t.Fatalf("crash after %d: failed before the crash: %v", k, err)
		}
		if left == nil {
			continue // there were fewer operations than in the first run
		}
		number := uint64(0)
		for range 2 {
			d, err := Open(config(left))
			if err != nil {
				t.Fatalf("crash after %d: %v", k, err)
			}
			var l raft.Log
			if err := d.Log.GetLog(1, &l); err != nil || l.Type != raft.LogConfiguration {
				t.Fatalf("crash after %d: the first entry: %+v, %v", k, l, err)
			}
			if n := d.Identity.Present.Number; n <= number {
				t.Fatalf("crash after %d: start number %d follows %d", k, n, number)
			}
			if d.Lost != "" {
				t.Fatalf("crash after %d: a false alarm: %s", k, d.Lost)
			}
			if _, err := d.Identity.Announce(); err != nil {
				t.Fatal(err)
			}
			number = d.Identity.Present.Number
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestForeignDirectory checks that a directory can only be opened by the member and the cluster
// that it belongs to.
func TestForeignDirectory(t *testing.T) {
	fs := disk.NewMem()
	d, err := Open(config(fs))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(config(fs)); !errors.Is(err, kv.ErrDirLocked) {
		t.Errorf("opened twice: %v", err)
	}
	if first, err := d.Identity.Refuse(Removed); !first || err != nil {
		t.Errorf("Refuse: %v, %v", first, err)
	}
	if first, _ := d.Identity.Refuse(Stale); first {
		t.Error("Refuse reported the first refusal twice")
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[error]func(c *Config){
		kv.ErrInvalidConfig: func(c *Config) { c.ID = "b" },
		kv.ErrWrongCluster:  func(c *Config) { c.Token = "other" },
		kv.ErrRemoved:       func(*Config) {},
	} {
		c := config(fs)
		change(&c)
		if _, err := Open(c); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	c := config(fs)
	if info, err := Inspect(c); err != nil || info.Lost == "" || info.ID != "a" || info.LastIndex != 1 {
		t.Errorf("Inspect: %+v, %v", info, err)
	}
	c.Dir = "other"
	if _, err := Restore(t.Context(), c, io.LimitReader(nil, 0)); err == nil {
		t.Error("Restore from an empty stream succeeded")
	}
	if d, err = Open(c); err != nil {
		t.Fatalf("after a Restore that failed: %v", err)
	}
	d.Close()
}

// TestNewVolume checks that the data directory may be the root of a new file system, which contains
// lost+found.
func TestNewVolume(t *testing.T) {
	fs := disk.NewMem()
	c := config(fs)
	if err := fs.MkdirAll(fs.PathJoin(c.Dir, "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	d, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}

// TestIdentityDiskHangs checks that the identity can be read even if the disk never completes a
// change to it. Status relies on this.
func TestIdentityDiskHangs(t *testing.T) {
	fs := faultfs.New(disk.NewMem())
	d, err := Open(config(fs))
	if err != nil {
		t.Fatal(err)
	}
	hang := faultfs.NewHang(faultfs.Of(faultfs.Mutating, identityName))
	fs.SetFault(hang.Fault)
	changed := make(chan error, 1)
	go func() { changed <- d.Identity.Settle() }()
	<-hang.Reached()
	read := make(chan bool, 1)
	go func() { read <- d.Identity.Settled() }()
	select {
	case settled := <-read:
		if settled {
			t.Error("a change that is not durable is visible")
		}
	case <-time.After(30 * time.Second):
		t.Error("reading the identity hangs")
	}
	hang.Release()
	if err := errors.Join(<-changed, d.Close()); err != nil {
		t.Error(err)
	}
	if !d.Identity.Settled() {
		t.Error("the change is lost")
	}
}
