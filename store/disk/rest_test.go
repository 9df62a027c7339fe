package disk

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// noInodes is a disk on which no file can be created.
type noInodes struct{ FS }

func (noInodes) Create(string, vfs.DiskWriteCategory) (vfs.File, error) { return nil, syscall.ENOSPC }

// TestCompactionRestsWithoutInodes checks the pause that keeps Pebble from retrying in a tight
// loop.
func TestCompactionRestsWithoutInodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, opened, _, _ := ForEngine(noInodes{NewMem()}, "db", nil, func(err error) { t.Error(err) })
		opened()
		for category, want := range map[vfs.DiskWriteCategory]time.Duration{"pebble-compaction": time.Second, flushCategory: 0} {
			began := time.Now()
			_, err := fs.Create("db/000001.sst", category)
			if took := time.Since(began); !errors.Is(err, syscall.ENOSPC) || took != want {
				t.Errorf("%s: %v after %v, want ENOSPC after %v", category, err, took, want)
			}
		}
	})
}
