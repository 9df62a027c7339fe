package kv

import (
	"hash/maphash"
	"slices"
	"strings"
)

// valueMemo remembers the values of records that have many rows. A check goes through the rows in
// the order of their values, so it would otherwise read and decode such a record for each of them.
//
// A memo belongs to one check. A row is right if its record has had the value at any time during
// the check, because a later writer removes the row, or sets the sweep flag. But only the current
// record can show that a row is wrong.
type valueMemo[T any] struct {
	indexes []enlisted[T]
	seed    maphash.Seed
	records map[string]recordValues
	bytes   int
}

// recordValues has the values of one version of a record in all indexes.
type recordValues struct {
	revision Revision
	hashes   []uint64 // of each indexValue, sorted
}

type indexValue struct {
	index string
	value string
}

const (
	// memoRows is the number of values or indexes from which a record is remembered.
	memoRows = 8
	// memoBytes limits a valueMemo. Half of it is reserved for records that have at least
	// memoManyRows values in one index, because they cost the most without a memo.
	memoBytes    = 16 << 20
	memoManyRows = 64
	// memoOverhead is what a record takes beside its key and hashes.
	memoOverhead = 80
)

func newValueMemo[T any](indexes []enlisted[T]) *valueMemo[T] {
	return &valueMemo[T]{
		indexes: indexes,
		seed:    maphash.MakeSeed(),
		records: map[string]recordValues{},
	}
}

// contains reports whether v is among the values.
func (m *valueMemo[T]) contains(values recordValues, v indexValue) bool {
	_, found := slices.BinarySearch(values.hashes, maphash.Comparable(m.seed, v))
	return found
}

// knows reports whether the memo has this version of a record.
func (m *valueMemo[T]) knows(record string, revision Revision) bool {
	known, ok := m.records[record]
	return ok && known.revision == revision
}

// wants reports whether to remember a record that has n values in one index.
func (m *valueMemo[T]) wants(n int) bool {
	if n >= memoManyRows {
		return m.bytes < memoBytes
	}
	return max(n, len(m.indexes)) >= memoRows && m.bytes < memoBytes/2
}

// remember keeps the values of a record, unless it has only one.
func (m *valueMemo[T]) remember(record string, e Entry[T]) {
	var hashes []uint64
	for _, x := range m.indexes {
		for _, value := range x.Values(e.Value) {
			hashes = append(hashes, maphash.Comparable(m.seed, indexValue{x.Name, value}))
		}
	}
	slices.Sort(hashes)
	values := recordValues{e.ModRevision, slices.Clone(hashes)} // without spare capacity
	m.forget(record)
	if len(hashes) > 1 {
		m.records[strings.Clone(record)] = values
		m.bytes += values.size(record)
	}
}

func (m *valueMemo[T]) forget(record string) {
	if old, ok := m.records[record]; ok {
		m.bytes -= old.size(record)
		delete(m.records, record)
	}
}

func (v recordValues) size(record string) int { return len(record) + 8*cap(v.hashes) + memoOverhead }

// has is like IndexedTable.has, but uses the memo.
func (c *indexCheck[T]) has(from txReader, x boundIndex[T], record, value string) (has bool, undecodable, err error) {
	wanted := indexValue{x.Name, value}
	if c.memo.contains(c.memo.records[record], wanted) {
		return true, nil, nil
	}
	item, err := optional(from.Get(c.table.Prefix + record))
	if err != nil || item.Key == "" || c.memo.knows(record, item.ModRevision) {
		return false, nil, err
	}
	e, undecodable := c.table.records().Decode(item, nil)
	if undecodable != nil {
		return true, undecodable, nil
	}
	values := x.Values(e.Value)
	has = slices.Contains(values, value)
	if c.memo.wants(len(values)) {
		c.memo.remember(record, e)
	}
	return has, nil, nil
}
