package disk

import (
	"io"
	"runtime"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestCrashOfABusyDisk crashes a disk during the operations that take Pebble's lock twice.
func TestCrashOfABusyDisk(t *testing.T) {
	closed := func(c io.Closer, err error) error {
		if err != nil {
			return err
		}
		return c.Close()
	}
	for name, operation := range map[string]func(*Mem) error{
		"Lock": func(fs *Mem) error { return closed(fs.Lock("LOCK")) },
		"Link": func(fs *Mem) error {
			if err := fs.Link("synced", "link"); err != nil {
				return err
			}
			return fs.Remove("link")
		},
		"ReuseForWrite": func(fs *Mem) error { return closed(fs.ReuseForWrite("log", "log", vfs.WriteCategoryUnspecified)) },
	} {
		t.Run(name, func(t *testing.T) {
			fs := NewMem()
			for _, file := range []string{"synced", "log"} {
				if err := WriteFile(fs, file, []byte("kept")); err != nil {
					t.Fatal(err)
				}
			}
			done := make(chan error, 1)
			go func() {
				var err error
				for i := 0; i < 20_000 && err == nil; i++ {
					err = operation(fs)
				}
				done <- err
			}()
			ended := make(chan *Mem, 1)
			go func() {
				left := CrashHard(fs)
				for ; len(done) == 0; runtime.Gosched() {
					left = CrashHard(fs)
				}
				ended <- left
			}()
			select {
			case left := <-ended:
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				if b, err := ReadFile(left, "synced", 16); string(b) != "kept" {
					t.Errorf("after the crash, the file has %q (%v)", b, err)
				}
			case <-time.After(time.Minute):
				t.Fatal("the crash and the operation wait for each other")
			}
		})
	}
}
