package kv

import (
	"encoding/json"
	"hash/maphash"
	"slices"
	"sync/atomic"
)

// parsedLists caches lists of indexes by their JSON, because every call of a table reads one. An
// IndexedTable is a plain value, and has no place for a cache of its own.
var (
	parsedLists [256]atomic.Pointer[parsedList]
	listSeed    = maphash.MakeSeed()
)

// parsedList is never changed.
type parsedList struct {
	text string
	list indexList
}

// maxCachedList is the size of the largest list in parsedLists.
const maxCachedList = 4 << 10

// decode sets l to the list that text encodes. The caller may change it.
func (l *indexList) decode(text []byte) error {
	slot := &parsedLists[maphash.Bytes(listSeed, text)%uint64(len(parsedLists))]
	if known := slot.Load(); known != nil && known.text == string(text) {
		*l = known.list.clone()
		return nil
	}
	err := json.Unmarshal(text, l)
	if err == nil && len(text) <= maxCachedList {
		slot.Store(&parsedList{string(text), l.clone()})
	}
	return err
}

func (l *indexList) clone() indexList {
	c := *l
	c.Indexes = slices.Clone(l.Indexes)
	c.CursorKey = slices.Clone(l.CursorKey)
	return c
}
