package pinned

import (
	"testing"

	"github.com/replkv/replkv/store/disk"
)

func TestKnowsTheLimitOnInodes(t *testing.T) {
	total := func(fs disk.FS) int64 {
		_, inodes := disk.Limits(fs, t.TempDir())
		return inodes.Total
	}
	if got, want := total(New(nil)), total(disk.Default); (got > 0) != (want > 0) { // some file systems vary the total
		t.Errorf("%d inodes, but the default file system has %d", got, want)
	}
}
