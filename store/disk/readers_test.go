package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// countedFile counts the open files.
type countedFile struct {
	vfs.File
	open *atomic.Int32
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

func TestReaderPool(t *testing.T) {
	const limit, callers = 5, 4
	mem, pool := vfs.NewMem(), readerPool{limit: func() int { return limit }}
	var open, opened atomic.Int32
	var files []*pooledFile
	for i := range 20 {
		reopen := func() (vfs.File, error) {
			f, err := mem.Open(fmt.Sprint(i))
			if err != nil {
				return nil, err
			}
			if opened.Add(1); open.Add(1) > limit+2*callers { // each may be opening one file, and closing another
				t.Errorf("%d files are open", open.Load())
			}
			return countedFile{f, &open}, nil
		}
		err := WriteFile(mem, fmt.Sprint(i), []byte{byte(i)})
		f, err2 := reopen()
		if err = errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		files = append(files, pool.adopt(f, reopen))
	}
	read := func(i int) error {
		var b [1]byte
		if _, err := files[i].ReadAt(b[:], 0); err != nil || b[0] == byte(i) {
			return err
		}
		return fmt.Errorf("file %d contains %d", i, b[0])
	}
	var wg sync.WaitGroup
	for c := range callers {
		wg.Go(func() {
			for i := range 500 {
				if err := read(i * (c + 1) % len(files)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()

	before := opened.Load()
	for i := range 10 {
		if err := errors.Join(read(0), read(1+i)); err != nil {
			t.Fatal(err)
		}
	}
	if n := opened.Load() - before; n > 11 || open.Load() != limit {
		t.Errorf("a file in use and 10 others were opened %d times, and %d are open", n, open.Load())
	}
	if err := errors.Join(mem.Remove("1"), read(1)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("reading a file that has vanished: %v", err)
	}
	for _, f := range files {
		f.Close()
	}
	if err := read(0); !errors.Is(err, fs.ErrClosed) || open.Load() != 0 {
		t.Errorf("after Close, %d files are open, and a read returns %v", open.Load(), err)
	}
}
