package row

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestRowDoesNotAllocate checks that a caller can convert a key to bytes without a copy on the
// heap. A scan does that for each value that it reads.
func TestRowDoesNotAllocate(t *testing.T) {
	db, err := pebble.Open("db", &pebble.Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	key := "user/00000000001"
	if err := db.Set(AppendChangeKey(nil, 1, key), []byte("row"), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	changes := ChangeReader{From: db}
	defer changes.Close()
	allocs := testing.AllocsPerRun(1000, func() {
		if b, err := changes.Row(1, []byte(key)); err != nil || string(b) != "row" {
			t.Fatalf("Row returned %q, %v, want %q", b, err, "row")
		}
	})
	if allocs != 0 {
		t.Errorf("Row makes %v allocations, want 0", allocs)
	}
}
