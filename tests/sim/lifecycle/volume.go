package lifecycle

import (
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

const volumeBytes = 64 << 20

// volume is a disk. Only the goroutine of the steps uses the fields before full.
type volume struct {
	outdated bool // a restored store has run while it was missing
	// undecided is true if its log ends with entries that were not applied, and a caller was left without an answer.
	undecided bool
	fs        *disk.Mem
	dir       string
	seen      replkv.Status // the latest status of a store on this disk
	whole     bool          // it has had data that counts for a quorum
	// history is the latest lineage that a process has known here. One that ends within Open knows none.
	history lineage
	full    deadline
	room    atomic.Uint64 // the free bytes while it is full
}

func newVolume() *volume { return &volume{fs: disk.NewMem(), dir: "data"} }

func (v *volume) see(status replkv.Status) {
	v.seen = status
	v.whole = v.whole || status.MayVote && status.Lineage != lineage{}
}

func (v *volume) free() uint64 {
	if v.full.left() > 0 {
		return v.room.Load()
	}
	return volumeBytes * 7 / 8
}

// sizedFS reports the free space of a volume, which other programs fill.
type sizedFS struct {
	*faultfs.FS
	volume *volume
}

func (f sizedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := f.volume.free()
	return vfs.DiskUsage{
		TotalBytes: volumeBytes,
		AvailBytes: free,
		UsedBytes:  volumeBytes - free,
	}, nil
}

// afterCrash returns what a fate leaves of a disk. Only a loss of power takes data that has not been synced.
func afterCrash(mem *disk.Mem, f fate, d *dice) *disk.Mem {
	kept := 100
	if f == unplugged || f == destroyed {
		kept = d.intN(101)
	}
	return disk.CrashWith(mem, vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rand.New(d.fork())})
}

// mayFail spares the files of the live engine. After an error, calls wait for its mutex for good, which would stop
// virtual time.
func mayFail(op faultfs.Op) bool { return !strings.Contains(op.Path, "/state/") }

// beforeDiskOp is the faultfs.Fault of a process.
func (p *process) beforeDiskOp(op faultfs.Op) error {
	var cause error
	switch {
	case p.dead():
		return nil
	case p.fuse.Load().burn(op):
		cause = syscall.EIO
	case op.Is(faultfs.Write|faultfs.Preallocate, "") && mayFail(op) && p.volume.free() == 0:
		cause = syscall.ENOSPC
	default:
		return nil
	}
	p.diskFailed.Store(true)
	p.site.diskFailed.Store(true)
	p.site.Count(countDiskErrors)
	return &fs.PathError{
		Op:   "use",
		Path: op.Path,
		Err:  cause,
	}
}
