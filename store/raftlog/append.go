package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// StoreLog calls StoreLogs with a single entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends either all of the entries or none, and returns once they are on stable storage.
// The entries must be contiguous, follow the last entry (otherwise ErrGap) and total less than 1
// GiB (otherwise ErrInvalid). An empty log may begin at any index above 0. The entries are copied.
// Any other error is fatal, and the entries may or may not have been stored.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	b, rows, err := encodeEntries(entries)
	if err != nil {
		return err
	}
	index := entries[0].Index
	return l.write("StoreLogs", func() error { return l.append(index, b, rows) })
}

// CheckEntries returns the total size of the entries' rows, or the error with which StoreLogs would
// reject the entries.
func CheckEntries(entries []*raft.Log) (size int64, err error) {
	for i, entry := range entries {
		if entry == nil {
			return 0, fmt.Errorf("%w: nil entry", ErrInvalid)
		}
		if entry.Index == 0 || entry.Index != entries[0].Index+uint64(i) {
			return 0, fmt.Errorf("%w: entry %d of the batch has index %d, but the batch starts at index %d", ErrGap, i, entry.Index, entries[0].Index)
		}
		size += int64(entryRowBytes(entry))
		if size >= maxBatchBytes {
			return 0, fmt.Errorf("%w: the entries must total less than %d bytes", ErrInvalid, maxBatchBytes)
		}
	}
	return size, nil
}

// encodeEntries returns a frame with an empty head, and the rows in the frame. It runs on the
// caller's goroutine: a caller may return before the worker has finished, so the worker must not
// access the caller's memory.
func encodeEntries(entries []*raft.Log) (b []byte, rows [][]byte, err error) {
	size, err := CheckEntries(entries)
	if err != nil {
		return nil, nil, err
	}
	b = make([]byte, frameHeadBytes, frameHeadBytes+size)
	rows = make([][]byte, len(entries))
	for i, entry := range entries {
		start := len(b)
		b = appendEntry(b, entry)
		rows[i] = b[start:len(b):len(b)]
	}
	return b, rows, nil
}

// append runs on the worker, like all writes.
func (l *Log) append(index uint64, b []byte, rows [][]byte) error {
	first, next := l.ends()
	if next != 0 && index != next {
		return fmt.Errorf("%w: got entry %d, want %d", ErrGap, index, next)
	}
	s := l.newest()
	l.mu.Lock()
	damaged := s.damage != nil
	l.mu.Unlock()
	if s.end >= l.opts.SegmentBytes || l.oversized(s.size) || damaged {
		err := l.dropMisleadingSpares()
		if err == nil {
			s, err = l.begin(first, next)
		}
		if err != nil {
			return err
		}
		l.mu.Lock()
		l.mu.segments = append(l.mu.segments, s)
		l.mu.Unlock()
	}
	if next == 0 {
		first = index
	}
	at := s.end
	if err := l.writeFrame(s, frame{kind: frameEntries, first: first, next: index}, b); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.add(index, at, rows)
	l.mu.first, l.mu.last = first, index+uint64(len(rows))-1
	l.mu.tail.add(index, rows)
	return nil
}

// ends returns the index of the oldest entry, and the index after the newest one. Both are 0 if the
// log is empty.
func (l *Log) ends() (first, next uint64) {
	first, last := l.bounds()
	if last != 0 {
		next = last + 1
	}
	return first, next
}

func (l *Log) bounds() (first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.first, l.mu.last
}

// write runs fn on the worker, within the write deadline.
func (l *Log) write(op string, fn func() error) error {
	if !l.gate.Enter() {
		return ErrClosed
	}
	defer l.gate.Leave()
	return l.worker.do(op, l.opts.WriteDeadline, fn)
}
