package datadir

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// TestUnreadableFileIsNotMissing checks that Open either fails, or knows what the file says.
func TestUnreadableFileIsNotMissing(t *testing.T) {
	const reached = kv.Revision(1) << 50
	for name, known := range map[string]func(*Dir) bool{
		originName:           func(d *Dir) bool { return d.Origin() != nil },
		memoName:             func(d *Dir) bool { return d.ArchiveMemo() != nil },
		reachName:            func(d *Dir) bool { return d.FirstRevision(store.State{}, time.Now()) >= reached },
		string(AwaitsVoters): func(d *Dir) bool { return d.Marked(AwaitsVoters) },
		string(everDiverged): (*Dir).HasDiffered,
	} {
		t.Run(name, func(t *testing.T) {
			fs := faultfs.New(disk.NewMem())
			cfg := config(fs)
			cfg.Archived = true
			if err := errors.Join(life(fs), disk.WriteFile(fs, cfg.path(name), fmt.Appendf(nil, `{"revision":%d}`, reached))); err != nil {
				t.Fatal(err)
			}
			fs.SetFault(faultfs.Fail(syscall.EIO, faultfs.Of(faultfs.Read, name)))
			d, err := Open(cfg)
			if errors.Is(err, syscall.EIO) {
				fs.SetFault(nil)
				d, err = Open(cfg)
				fs.SetFault(faultfs.Fail(syscall.EIO, faultfs.Of(faultfs.Read, name)))
			}
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			if !known(d) {
				t.Error("the file counts as missing")
			}
		})
	}
}
