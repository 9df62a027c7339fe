// Package sorter sorts more rows than fit into memory, with the help of a temporary file. It does
// not use store/internal/extsort, whose files are Pebble's, because only package store may depend on the engine.
package sorter

import (
	"bufio"
	"bytes"
	"container/heap"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"slices"
)

// Sorter collects rows. Whenever its memory is full, it appends them to its file as a sorted run.
type Sorter struct {
	file   *os.File
	memory int
	rows   []row
	bytes  int     // of rows
	ends   []int64 // where each run ends
}

type row struct{ key, value []byte }

const (
	rowOverhead = 96 // memory for a row in addition to its bytes
	headerBytes = 16 // in the file: the lengths of key and value, and the checksum of both those and the row
)

// New returns a Sorter that keeps about memory bytes of rows in memory. The caller must close it.
func New(memory int) (*Sorter, error) {
	f, err := os.CreateTemp("", "replkv-etcd-sort-")
	if err != nil {
		return nil, err
	}
	os.Remove(f.Name()) // so that a killed process leaves nothing behind; on Windows, Close removes it
	return &Sorter{file: f, memory: memory}, nil
}

// Close deletes the file.
func (s *Sorter) Close() {
	s.file.Close()
	os.Remove(s.file.Name())
}

// Add adds a row. The caller must not change key or value afterwards.
func (s *Sorter) Add(key, value []byte) error {
	s.rows = append(s.rows, row{key, value})
	if s.bytes += len(key) + len(value) + rowOverhead; s.bytes < s.memory {
		return nil
	}
	return s.spill()
}

func (s *Sorter) spill() error {
	slices.SortFunc(s.rows, func(a, b row) int { return bytes.Compare(a.key, b.key) })
	w := bufio.NewWriterSize(s.file, 256<<10)
	for _, r := range s.rows {
		var h [headerBytes]byte
		binary.BigEndian.PutUint32(h[0:], uint32(len(r.key)))
		binary.BigEndian.PutUint32(h[4:], uint32(len(r.value)))
		binary.BigEndian.PutUint32(h[8:], crc32.ChecksumIEEE(h[:8]))
		binary.BigEndian.PutUint32(h[12:], r.checksum())
		w.Write(h[:]) // Flush returns the error
		w.Write(r.key)
		w.Write(r.value)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	s.rows, s.bytes, s.ends = nil, 0, append(s.ends, end)
	return err
}

func (r row) checksum() uint32 {
	return crc32.Update(crc32.ChecksumIEEE(r.key), crc32.IEEETable, r.value)
}

// Each calls fn with all rows in the order of their keys. fn may keep its arguments. Each holds one row
// of each run in memory.
func (s *Sorter) Each(fn func(key, value []byte) error) error {
	if err := s.spill(); err != nil {
		return err
	}
	var open runs
	start := int64(0)
	for _, end := range s.ends {
		r := &run{from: bufio.NewReaderSize(io.NewSectionReader(s.file, start, end-start), 32<<10)}
		if more, err := r.next(); err != nil {
			return err
		} else if more {
			heap.Push(&open, r)
		}
		start = end
	}
	for len(open) > 0 {
		r := open[0]
		if err := fn(r.key, r.value); err != nil {
			return err
		}
		if more, err := r.next(); err != nil {
			return err
		} else if more {
			heap.Fix(&open, 0)
		} else {
			heap.Pop(&open)
		}
	}
	return nil
}

// run is a sorted part of the file, and its current row.
type run struct {
	from *bufio.Reader
	row
}

var errDamaged = errors.New("a temporary file for sorting is damaged")

func (r *run) next() (more bool, err error) {
	var h [headerBytes]byte
	if _, err := io.ReadFull(r.from, h[:]); err == io.EOF {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if binary.BigEndian.Uint32(h[8:]) != crc32.ChecksumIEEE(h[:8]) {
		return false, errDamaged
	}
	n := binary.BigEndian.Uint32(h[0:])
	b := make([]byte, n+binary.BigEndian.Uint32(h[4:]))
	if _, err := io.ReadFull(r.from, b); err != nil {
		return false, err
	}
	if r.row = (row{b[:n:n], b[n:]}); r.checksum() != binary.BigEndian.Uint32(h[12:]) {
		return false, errDamaged
	}
	return true, nil
}

// runs is a heap, ordered by the current rows.
type runs []*run

func (h runs) Len() int           { return len(h) }
func (h runs) Less(i, j int) bool { return bytes.Compare(h[i].key, h[j].key) < 0 }
func (h runs) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runs) Push(r any)        { *h = append(*h, r.(*run)) }

func (h *runs) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
