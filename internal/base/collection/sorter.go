package collection

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// File is the temporary file of a Sorter.
type File interface {
	io.Writer
	io.ReaderAt
}

// Sorter sorts more rows than fit into memory. Whenever its memory is full, it appends the rows to
// its file as a sorted run.
//
// A run is a series of blocks, each of which is a gzip stream of whole rows. The checksum of a
// block is verified before any of its rows is used.
type Sorter struct {
	File     File // must be empty; the caller closes and deletes it afterwards
	Memory   int  // approximate limit in bytes
	Compress bool // saves disk space, and takes time

	rows  []row
	bytes int     // of rows
	added int     // number of rows, including those in the file
	sizes []int64 // of the runs in the file
}

type row struct{ key, value []byte }

const (
	rowOverhead = 96       // memory for a row in addition to its bytes
	blockBytes  = 32 << 10 // a block ends with the row that reaches this size
)

// Add adds a row. The caller must not change key or value afterwards.
func (s *Sorter) Add(key, value []byte) error {
	s.rows, s.added = append(s.rows, row{key, value}), s.added+1
	s.bytes += len(key) + len(value) + rowOverhead
	if s.bytes < s.Memory {
		return nil
	}
	return s.spill()
}

func (s *Sorter) spill() error {
	slices.SortFunc(s.rows, func(a, b row) int { return bytes.Compare(a.key, b.key) })
	level := gzip.NoCompression
	if s.Compress {
		level = gzip.BestSpeed
	}
	var block []byte
	var packed bytes.Buffer
	var size int64
	z, _ := gzip.NewWriterLevel(nil, level) // the level is valid
	for i, r := range s.rows {
		if block = appendField(appendField(block, r.key), r.value); len(block) < blockBytes && i < len(s.rows)-1 {
			continue
		}
		z.Reset(&packed) // a Buffer returns no errors
		z.Write(block)
		z.Close()
		n, err := packed.WriteTo(s.File)
		if err != nil {
			return err
		}
		block, size = block[:0], size+n
	}
	clear(s.rows)
	s.rows = s.rows[:0]
	s.bytes = 0
	s.sizes = append(s.sizes, size)
	return nil
}

func appendField(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

func cutField(b []byte) (field, rest []byte) {
	size, n := binary.Uvarint(b)
	return b[n:][:size:size], b[n:][size:]
}

// Each calls fn with all rows in the order of their keys. fn may keep its arguments. Each holds one
// block of each run in memory.
func (s *Sorter) Each(fn func(key, value []byte) error) error {
	if err := s.spill(); err != nil {
		return err
	}
	s.rows = nil
	var open runs
	var z gzip.Reader
	start := int64(0)
	for _, size := range s.sizes {
		r := &run{from: bufio.NewReaderSize(io.NewSectionReader(s.File, start, size), blockBytes)}
		if more, err := r.next(&z); err != nil {
			return err
		} else if more {
			heap.Push(&open, r)
		}
		start += size
	}
	for range s.added {
		if len(open) == 0 {
			return errors.New("the temporary file for sorting has lost rows")
		}
		r := open[0]
		if err := fn(r.key, r.value); err != nil {
			return err
		}
		if more, err := r.next(&z); err != nil {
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
	from  *bufio.Reader
	block []byte // the rows after the current one
	row
}

func (r *run) next(z *gzip.Reader) (more bool, err error) {
	if len(r.block) == 0 {
		if err = z.Reset(r.from); err == io.EOF {
			return false, nil
		} else if err == nil {
			z.Multistream(false)
			r.block, err = io.ReadAll(z)
		}
		if err != nil {
			return false, fmt.Errorf("read the temporary file for sorting: %w", err)
		}
	}
	r.key, r.block = cutField(r.block)
	r.value, r.block = cutField(r.block)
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
