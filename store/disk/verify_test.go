package disk

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

type silent struct{ pebble.Logger }

func (silent) Infof(string, ...any)  {}
func (silent) Errorf(string, ...any) {}

// openEngine opens Pebble with the wrapper. If separate is true, values go to blob files.
func openEngine(t *testing.T, mem FS, separate bool) *pebble.DB {
	fs, opened, _, _ := ForEngine(mem, "/db", nil, func(err error) { panic(err) })
	opts := &pebble.Options{FS: fs, FormatMajorVersion: pebble.FormatNewest, DisableAutomaticCompactions: true, Logger: silent{},
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}}}
	opts.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{Enabled: separate, MinimumSize: 128, MaxBlobReferenceDepth: 10, TargetGarbageRatio: 1}
	}
	db, err := pebble.Open("/db", opts)
	if err != nil {
		t.Fatal(err)
	}
	opened()
	return db
}

// TestDamagedLargeBlock flips a bit near the start of a large block. If Pebble gets to see the
// block, it searches for that bit, finds it soon, and names it in the details of its error.
// Elsewhere, the search would take half a minute.
func TestDamagedLargeBlock(t *testing.T) {
	for _, suffix := range []string{".sst", ".blob"} {
		t.Run(suffix, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			mem := vfs.NewMem()
			key := []byte("key")
			value := make([]byte, 800_000)
			rand.NewChaCha8([32]byte{}).Read(value)
			db := openEngine(t, mem, suffix == ".blob")
			must(db.Set(key, value, nil))
			must(db.Flush())
			must(db.Close())
			names, err := mem.List("/db")
			must(err)
			name := "/db/" + names[slices.IndexFunc(names, func(n string) bool { return strings.HasSuffix(n, suffix) })]

			reads := map[string]func() error{
				"Verify": func() error { return Verify(mem, name) },
				"Get": func() error {
					db := openEngine(t, mem, false)
					defer db.Close()
					_, closer, err := db.Get(key)
					if err != nil {
						return err
					}
					return closer.Close() // reports a value that could not be read
				},
			}
			for _, read := range reads {
				must(read())
			}
			f, err := mem.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
			must(err)
			b := make([]byte, 1)
			_, err = f.ReadAt(b, 200)
			must(err)
			_, err = f.WriteAt([]byte{b[0] ^ 1}, 200)
			must(err)
			must(f.Close())
			for what, read := range reads {
				if err := read(); !pebble.IsCorruptionError(err) {
					t.Errorf("%s returned %v, want damage", what, err)
				} else if strings.Contains(fmt.Sprintf("%+v", err), "bit flip") {
					t.Errorf("%s has made Pebble search for the flipped bit", what)
				}
			}
		})
	}
}
