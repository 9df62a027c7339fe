package raftlog

import (
	"time"

	"github.com/hashicorp/raft"
)

// tailAge is how long a row stays in the cache at least, if there is space. Followers and the archive
// read an entry within seconds. Without this limit, a quiet store would fill the cache for days.
const tailAge = time.Minute

// tail caches the rows of the newest entries, up to a limit in bytes.
//
// Invariant: rows[head:] is either empty or contains the rows of all entries from index first to
// the end of the log.
type tail struct {
	limit int64
	bytes int64
	first uint64
	head  int
	rows  []raft.Log

	// The rows below the index mark were added before markedAt.
	mark     uint64
	markedAt time.Time
}

func (t *tail) len() int { return len(t.rows) - t.head }

func (t *tail) get(index uint64, entry *raft.Log) bool {
	if index < t.first || index-t.first >= uint64(t.len()) {
		return false
	}
	*entry = t.rows[t.head+int(index-t.first)]
	return true
}

// add appends at least one row.
func (t *tail) add(rows []raft.Log) {
	first := rows[0].Index
	if t.limit <= 0 {
		return
	}
	if time.Since(t.markedAt) >= tailAge {
		t.dropBefore(t.mark)
		t.mark, t.markedAt = first, time.Now()
	}
	t.mark = min(t.mark, first) // the end of the log may have been replaced
	if t.len() == 0 {
		t.reset()
		t.first = first
	}
	t.rows = append(t.rows, rows...)
	for _, row := range rows {
		t.bytes += rowMemory(row)
	}
	for t.bytes > t.limit && t.len() > 0 {
		t.dropOldest()
	}
	t.compact()
}

// dropBefore drops the rows below index.
func (t *tail) dropBefore(index uint64) {
	for t.len() > 0 && t.first < index {
		t.dropOldest()
	}
	t.compact()
}

// dropFrom drops the rows from index onwards.
func (t *tail) dropFrom(index uint64) {
	for t.len() > 0 && t.first+uint64(t.len())-1 >= index {
		last := len(t.rows) - 1
		t.bytes -= rowMemory(t.rows[last])
		t.rows[last] = raft.Log{}
		t.rows = t.rows[:last]
	}
}

func (t *tail) dropOldest() {
	t.bytes -= rowMemory(t.rows[t.head])
	t.rows[t.head] = raft.Log{}
	t.head++
	t.first++
}

// compact moves the rows to the front once half of the slice is unused. The amortized cost per row
// is O(1).
func (t *tail) compact() {
	if t.head < 64 || t.head < len(t.rows)/2 {
		return
	}
	n := copy(t.rows, t.rows[t.head:])
	clear(t.rows[n:])
	t.rows, t.head = t.rows[:n], 0
}

func (t *tail) reset() { t.rows, t.head, t.bytes = t.rows[:0], 0, 0 }

func rowMemory(row raft.Log) int64 { return int64(entryRowBytes(&row)) + rowMemoryExtras }
