// Package extsort sorts more rows than fit into memory. It reads and writes its files sequentially.
package extsort

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Sorter collects rows with distinct keys. Whenever its memory is full, it writes them to a sorted
// file.
type Sorter struct {
	FS     vfs.FS
	Dir    string // must exist; the caller deletes it afterwards
	Memory int    // approximate limit in bytes

	rows  []row
	bytes int
	files []string
}

type row struct {
	b   []byte // the key and the value
	key int    // length of the key
}

// rowOverhead is the memory that a row takes in addition to its bytes.
const rowOverhead = 64

// Add adds a copy of a row, whose value consists of the given parts.
func (s *Sorter) Add(key []byte, value ...[]byte) error {
	r := row{slices.Concat(append([][]byte{key}, value...)...), len(key)}
	s.rows = append(s.rows, r)
	if s.bytes += len(r.b) + rowOverhead; s.bytes < s.Memory {
		return nil
	}
	return s.spill()
}

func (s *Sorter) spill() error {
	if len(s.rows) == 0 {
		return nil
	}
	slices.SortFunc(s.rows, func(a, b row) int { return bytes.Compare(a.b[:a.key], b.b[:b.key]) })
	name := s.FS.PathJoin(s.Dir, fmt.Sprintf("%06d", len(s.files)))
	f, err := s.FS.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), sstable.WriterOptions{BlockSize: 32 << 10})
	for i := 0; i < len(s.rows) && err == nil; i++ {
		r := s.rows[i]
		err = w.Set(r.b[:r.key], r.b[r.key:])
	}
	clear(s.rows)
	s.rows, s.bytes, s.files = s.rows[:0], 0, append(s.files, name)
	return errors.Join(err, w.Close())
}

// Each calls fn with all rows in the order of their keys. The arguments are valid only during the
// call.
func (s *Sorter) Each(fn func(key, value []byte) error) (err error) {
	if err := s.spill(); err != nil || len(s.files) == 0 {
		return err
	}
	s.rows = nil
	var files [][]sstable.ReadableFile
	for _, name := range s.files {
		f, err := s.FS.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		files = append(files, []sstable.ReadableFile{borrowed{f}})
	}
	o := &pebble.Options{}
	o.EnsureDefaults()
	it, err := pebble.NewExternalIter(o, &pebble.IterOptions{}, files)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }() // Close also returns an error from reading
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err == nil {
			err = fn(it.Key(), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// borrowed is a file that Pebble must not close, because after an error it closes only some files.
type borrowed struct{ vfs.File }

func (borrowed) Close() error { return nil }
