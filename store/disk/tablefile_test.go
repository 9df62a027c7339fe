package disk

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestTablesDoNotWait writes to several tables in turn, as a flush may do. A write to one table
// must not have to wait for another table, even on a real disk.
func TestTablesDoNotWait(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		e, _, _, _ := ForEngine(vfs.Default, dir, nil, func(err error) { t.Error(err) })
		var files []vfs.File
		for _, name := range []string{"1.sst", "1.blob"} {
			f, err := e.Create(filepath.Join(dir, name), flushCategory)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			files = append(files, f)
		}
		began := time.Now()
		for i := range 32 {
			if _, err := files[i%2].Write(make([]byte, 128<<10)); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("writes waited for %v", took)
		}
	})
}
