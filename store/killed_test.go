package store

import (
	"testing"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestKilledDuringInstall kills a process right after it has replaced CURRENT. The next process
// must make that durable before it deletes the old engine.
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
	fs.SetFault(func(o faultfs.Op) error {
		if o.Is(faultfs.Remove, "db-000001") {
			b, err := disk.ReadFile(disk.CrashHard(mem), "state/"+currentName, 256)
			if err != nil || string(b) != "db-000002\n" {
				t.Errorf("the old engine is deleted while a power failure would leave %q in CURRENT (%v)", b, err)
			}
		}
		return nil
	})
	if found := openMem(t, fs).State(); found != c.State {
		t.Errorf("the next process found entry %d, want %d", found.Index, c.State.Index)
	}
}
