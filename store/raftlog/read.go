package raftlog

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
)

// GetLog reads the entry at index. It returns raft.ErrLogNotFound if the entry does not exist. Any
// other error except ErrClosed is fatal. GetLog sets all fields of entry. Empty Data and Extensions
// are nil, and AppendedAt is in UTC. Readers share the bytes of Data and Extensions, so callers
// must not modify them.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	if !l.gate.Enter() {
		return ErrClosed
	}
	defer l.gate.Leave()
	if l.cached(index, entry) {
		return nil
	}
	row, r, err := l.find(index)
	if err != nil {
		return err
	}
	if row == nil {
		rows, err := r.read(index)
		l.release(r.segment)
		if errors.Is(err, kv.ErrCorrupt) && l.applied != nil && index <= l.applied() {
			l.damaged(r.segment, err)
			return raft.ErrLogNotFound
		}
		if err != nil {
			return l.failed.fail(l.withRemedy(err))
		}
		row = rows[0]
		l.mu.Lock()
		if l.mu.generation == r.generation {
			l.mu.ahead.put(index, rows)
		}
		l.mu.Unlock()
	}
	decodeEntry(index, row, entry)
	return nil
}

// reading describes a read of consecutive rows from a file. end is the offset at which the last row
// ends.
type reading struct {
	segment    *segment
	rows       []uint32
	end        int64
	generation uint64
}

// cached sets entry, if the tail has it.
func (l *Log) cached(index uint64, entry *raft.Log) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.tail.get(index, entry)
}

// find returns the row of an entry if it has been read ahead. Otherwise, it returns which rows to read:
// the entry's own and some that follow. The caller must then release the segment.
func (l *Log) find(index uint64) ([]byte, reading, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.last == 0 || index < l.mu.first || index > l.mu.last {
		return nil, reading{}, raft.ErrLogNotFound
	}
	if row := l.mu.ahead.get(index); row != nil {
		return row, reading{}, nil
	}
	i := slices.IndexFunc(l.mu.segments, func(s *segment) bool { return index < s.next() })
	s := l.mu.segments[i]
	s.readers++
	r := reading{segment: s, rows: s.rows[index-s.first:], end: s.end, generation: l.mu.generation}
	if n, _ := slices.BinarySearch(r.rows, r.rows[0]+uint32(l.mu.ahead.size(index))); n < len(r.rows) {
		r.end = int64(r.rows[n])
		r.rows = r.rows[:n]
	}
	return nil, r, nil
}

// read reads the rows, the first of which belongs to the entry at index. It stops before a damaged
// row, and returns an error if the first row is damaged.
func (r *reading) read(index uint64) ([][]byte, error) {
	from := int64(r.rows[0])
	b := make([]byte, r.end-from)
	if n, err := r.segment.file.ReadAt(b, from); err != nil && !(errors.Is(err, io.EOF) && n == len(b)) {
		return nil, fmt.Errorf("raft log: entry %d: %w", index, err)
	}
	var rows [][]byte
	for i, at := range r.rows {
		row, err := firstRow(b[int64(at)-from:])
		if err == nil {
			err = checkEntry(index+uint64(i), row)
		}
		if err != nil && i == 0 {
			return nil, fmt.Errorf("raft log: entry %d: %w", index, err)
		}
		if err != nil {
			break
		}
		// Copy each row, so that a caller that keeps a single entry does not keep the others in memory.
		rows = append(rows, slices.Clone(row))
	}
	return rows, nil
}

// BytesFrom returns the approximate size of the entries from index onwards, which is 33 bytes for
// each entry, plus Data and Extensions. It returns 0 if the log is closed.
func (l *Log) BytesFrom(index uint64) int64 {
	if !l.gate.Enter() {
		return 0
	}
	defer l.gate.Leave()
	l.mu.Lock()
	defer l.mu.Unlock()
	index = max(index, l.mu.first)
	bytes := int64(0)
	for i := len(l.mu.segments) - 1; i >= 0 && index <= l.mu.last; i-- {
		s := l.mu.segments[i]
		if len(s.rows) == 0 {
			continue
		}
		if index >= s.next() {
			break
		}
		bytes += s.end - int64(s.rows[max(index, s.first)-s.first])
	}
	return bytes
}
