package store

import (
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store/internal/row"
)

// TestChangesLeaveLevel0 checks that tables of changes do not accumulate in level 0. Once that level
// has too many files, Pebble rewrites the index after every flush.
func TestChangesLeaveLevel0(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openMem(t, vfs.NewMem())
		for i := range 5 {
			s.applyOps(t, &command.Op{Kind: command.Set, Key: benchKey(i), Value: make([]byte, 256)})
			if _, err := s.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		levels, err := s.eng.Load().DB.SSTables()
		if err != nil {
			t.Fatal(err)
		}
		for _, table := range levels[0] {
			if table.Smallest.UserKey[0] == row.SpaceChange {
				t.Errorf("table %v is still in level 0", table.FileNum)
			}
		}
	})
}
