package raftlog

import (
	"fmt"
	"slices"
	"sync/atomic"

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
	e, err := l.encode(entries)
	if err != nil {
		return err
	}
	return l.write("StoreLogs", func() error {
		defer l.recycle(e.frame)
		return l.append(e)
	})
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

// encoded is a batch of entries that is ready to be written.
type encoded struct {
	frame   []byte     // begins with space for its head
	rows    [][]byte   // in frame
	entries []raft.Log // as GetLog returns them
}

// encode runs on the caller's goroutine: a caller may return before the worker has finished, so the
// worker must not access the caller's memory.
func (l *Log) encode(entries []*raft.Log) (encoded, error) {
	size, err := CheckEntries(entries)
	if err != nil {
		return encoded{}, err
	}
	var b []byte
	select {
	case b = <-l.frames:
	default:
	}
	b = slices.Grow(b[:0], frameHeadBytes+int(size))[:frameHeadBytes]
	rows := make([][]byte, len(entries))
	stored := make([]raft.Log, len(entries))
	for i, entry := range entries {
		start := len(b)
		b = appendEntry(b, entry)
		rows[i] = b[start:]
		decodeEntry(entry.Index, rows[i], &stored[i])
		if l.opts.KeepData {
			stored[i].Data = shared(entry.Data)
			stored[i].Extensions = shared(entry.Extensions)
		}
	}
	return encoded{b, rows, stored}, nil
}

// maxSpareFrame limits the buffer that is kept. It has space for two entries of 1 MiB.
const maxSpareFrame = 3 << 20

// recycle keeps the buffer of a written frame for the next one, unless the tail refers to it.
func (l *Log) recycle(b []byte) {
	if !l.opts.KeepData || cap(b) > maxSpareFrame {
		return
	}
	select {
	case l.frames <- b:
	default:
	}
}

// EndFile makes the next entry begin a new file, and returns the index of the newest entry.
func (l *Log) EndFile() (uint64, error) {
	var last atomic.Uint64 // the worker may outlast the call
	err := l.write("EndFile", func() error {
		l.endFile = true
		_, index := l.bounds()
		last.Store(index)
		return nil
	})
	return last.Load(), err
}

// append runs on the worker, like all writes.
func (l *Log) append(e encoded) error {
	index := e.entries[0].Index
	first, next := l.ends()
	if next != 0 && index != next {
		return fmt.Errorf("%w: got entry %d, want %d", ErrGap, index, next)
	}
	s := l.newest()
	l.mu.Lock()
	damaged := s.damage != nil
	l.mu.Unlock()
	ended := l.endFile && len(s.rows) > 0
	l.endFile = false
	if ended || s.end >= l.opts.SegmentBytes || l.oversized(s.size) || damaged {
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
	if err := l.writeFrame(s, frame{kind: frameEntries, first: first, next: index}, e.frame); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.add(index, at, e.rows)
	l.mu.first, l.mu.last = first, index+uint64(len(e.rows))-1
	l.mu.tail.add(e.entries)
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
