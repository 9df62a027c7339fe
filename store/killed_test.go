package store

import (
	"testing"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestKilledDuringInstall kills a process right after it has replaced CURRENT. What the next process
// finds must survive a power failure.
func TestKilledDuringInstall(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := newFilled(t, 10, "v").Checkpoint()
	check(err)
	defer c.Close()
	mem := disk.NewMem()
	fs := faultfs.New(mem)
	s, err := Open("state", Options{FS: fs})
	check(err)
	r := c.Reader([16]byte{})
	defer r.Close()
	in, err := s.Receive(r)
	check(err)
	renamed := false
	fs.SetFault(func(o faultfs.Op) error {
		if o.Kind == faultfs.SyncDir && o.Path == "state" && renamed {
			return faultfs.ErrKilled
		}
		if o.Is(faultfs.Rename, currentName) {
			renamed = true
		}
		return nil
	})
	if s.Install(in) == nil {
		t.Fatal("Install did not sync the directory")
	}
	s.Close()
	next := openMem(t, mem)
	if found, after := next.State(), openMem(t, disk.CrashHard(mem)).State(); found != c.State || after != found {
		t.Errorf("the next process found entry %d of %d, but a power failure leaves entry %d", found.Index, c.State.Index, after.Index)
	}
}
