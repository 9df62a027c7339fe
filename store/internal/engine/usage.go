package engine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// This file finds the live bytes in each file of an engine. It reads no file.

// Usage describes an engine's files, in bytes on disk.
type Usage struct {
	Changes     int64 // the tables of changes, and the values that they refer to
	Obsolete    int64 // deleted and overwritten rows, which a compaction drops
	Compactable int64 // the tables that this compaction would copy
	SmallTables int   // the small ones among them, which it would merge
	Tables      []ChangeTable
}

// ChangeTable is a table of changes that rewriting its segments would replace.
type ChangeTable struct {
	First, Last uint64 // revisions
	Waste       int64  // bytes that this would free, although no segment counts them
	SmallFiles  int    // how many of the table and its value files are small
}

// smallFileBytes is the size below which a file costs more as a file than as bytes: Pebble keeps it open, and a
// snapshot links it. No table that a compaction has filled is that small.
const smallFileBytes = 64 << 10

// valueRef is a table's part of a value file.
type valueRef struct {
	file  uint64
	bytes int64
}

// valueRefs returns what a table refers to. Pebble exports the files, but not the bytes. If a later version keeps
// them elsewhere, valueRefs returns nothing, and value files seem to have no garbage.
func valueRefs(t *pebble.TableInfo) (refs []valueRef) {
	list := reflect.ValueOf(t).Elem().FieldByName("blobReferences")
	if list.Kind() != reflect.Slice || list.Type().Elem().Kind() != reflect.Struct {
		return nil
	}
	for i := range list.Len() {
		file, size := list.Index(i).FieldByName("FileID"), list.Index(i).FieldByName("EstimatedPhysicalSize")
		if !file.CanUint() || !size.CanUint() {
			return nil
		}
		refs = append(refs, valueRef{file.Uint(), int64(size.Uint())})
	}
	return refs
}

// revisionOf returns the revision of a table's bound, which may lie outside of row.SpaceChange.
func revisionOf(bound []byte) uint64 {
	if bound[0] != row.SpaceChange || len(bound) < row.NumberKeyLen {
		return 0
	}
	return binary.BigEndian.Uint64(bound[1:])
}

// Usage returns the usage of the files. Segments can be rewritten up to the revision edge.
func (e *Engine) Usage(edge uint64) (Usage, error) {
	var levels [][]pebble.SSTableInfo
	pinned := pebble.SeqNum(math.MaxUint64)
	err := e.WhileWell(func() (err error) {
		if m := e.DB.Metrics().Snapshots; m.Count > 0 {
			pinned = m.EarliestSeqNum
		}
		levels, err = e.DB.SSTables()
		return err
	})
	if err != nil {
		return Usage{}, fmt.Errorf("state: list tables: %w", err)
	}
	u := compactionUsage(levels, e.ordered)
	u.Changes, u.Tables = changeTables(levels, edge, pinned, func(file uint64) int64 { return e.files.size(fmt.Sprintf("%06d.blob", file)) })
	return u, nil
}

// compactionUsage estimates what a compaction would do to all tables that are not ordered.
func compactionUsage(levels [][]pebble.SSTableInfo, ordered func(first []byte) bool) (u Usage) {
	mutable := make([]int64, len(levels)) // size of the tables whose rows can be overwritten, by level
	above := false                        // there is a table above the last level
	for level, tables := range levels {
		for i := range tables {
			t := &tables[i]
			if ordered(t.Smallest.UserKey) {
				continue
			}
			u.Compactable += int64(t.Size)
			if level < len(levels)-1 { // a manual compaction does not start from the last level
				u.Obsolete += int64(t.TableStats.PointDeletionsBytesEstimate + t.TableStats.RangeDeletionsBytesEstimate)
				above = true
			}
			if t.Smallest.UserKey[0] < row.SpaceChange {
				mutable[level] += int64(t.Size)
			}
			// Only a rewrite merges tables of changes that are needed, because no later row overlaps them.
			if above && t.Size < smallFileBytes && (t.Smallest.UserKey[0] < row.SpaceChange || t.TableStats.NumDeletions > 0) {
				u.SmallTables++
			}
		}
	}
	// At worst, all levels repeat the rows of the largest one. The tables of level 0 can also repeat each other.
	for _, n := range mutable {
		u.Obsolete += n
	}
	u.Obsolete -= slices.Max(mutable[1:])
	return u
}

// changeTables returns the size of all changes, and the tables that end at or before the revision edge. It leaves out
// those with rows from the sequence number pinned on, because a snapshot may need what these rows replace.
func changeTables(levels [][]pebble.SSTableInfo, edge uint64, pinned pebble.SeqNum, fileSize func(uint64) int64) (total int64, out []ChangeTable) {
	type valueFile struct {
		live    int64
		held    bool // a table that is left out refers to it
		counted bool
	}
	files := map[uint64]valueFile{}
	var refsOf [][]valueRef // for each table in out
	for level, tables := range levels {
		for i := range tables {
			t := &tables[i]
			if bytes.Compare(t.Largest.UserKey, []byte{row.SpaceChange}) <= 0 {
				continue
			}
			c := ChangeTable{First: revisionOf(t.Smallest.UserKey), Last: revisionOf(t.Largest.UserKey)}
			if t.Largest.IsExclusiveSentinel() && c.Last > c.First {
				c.Last--
			}
			size, refs, held := int64(t.Size), valueRefs(&t.TableInfo), c.Last > edge || t.LargestSeqNum >= pinned
			for _, r := range refs {
				f := files[r.file]
				files[r.file], size = valueFile{live: f.live + r.bytes, held: f.held || held}, size+r.bytes
			}
			if total += size; held {
				continue
			}
			if size < smallFileBytes {
				c.SmallFiles++
			}
			// The last level has deletions only if a snapshot needed the rows below them. Pebble may keep those for good.
			if level == len(levels)-1 && t.TableStats.NumDeletions > 0 {
				c.Waste = size / 2
			}
			out, refsOf = append(out, c), append(refsOf, refs)
		}
	}
	for i, refs := range refsOf {
		for _, r := range refs {
			f, size := files[r.file], fileSize(r.file)
			if f.held {
				continue
			}
			out[i].Waste += int64(float64(max(0, size-f.live)) * float64(r.bytes) / float64(max(f.live, 1)))
			if size < smallFileBytes && !f.counted {
				out[i].SmallFiles++
				f.counted = true
				files[r.file] = f
			}
		}
	}
	return total, out
}
