package engine

import (
	"bytes"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/store/internal/row"
)

// spanPolicy returns where a table that begins with key k must end, and how it stores values. Rows
// that are written in order have their own tables, which do not overlap, so that Pebble can move
// them from level to level without rewriting them. This applies to changes, to the lists of
// segments, and largely to leases.
//
// Removing history deletes ranges of old rows. If these deletions shared a table with new rows,
// that table would overlap with the entire history, and compactions would rewrite it.
//
// The values of changes are kept in separate blob files, which compactions neither read nor write.
// A run has its own tables, for the same reasons, and they contain its values.
func (e *Engine) spanPolicy(k []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if len(k) == 0 || k[0] != row.SpaceChange {
		policy.ValueStoragePolicy = pebble.ValueStorageLowReadLatency
	}
	if run := runOf(k); run != row.InPlace {
		_, end = run.Bounds()
		return policy, end, nil
	}
	for _, space := range [...]byte{row.SpaceLease, row.SpaceHeld, row.SpaceMember} {
		if e.manyLeases.Load() && (len(k) == 0 || k[0] < space) {
			return policy, []byte{space}, nil
		}
	}
	kept := e.Removing() + 1
	for _, end := range [...][]byte{{row.SpaceList}, row.NumberKey(row.SpaceList, kept),
		{row.SpaceDiskLease}, {row.SpaceDeadline}, {row.SpaceKey}, {row.SpaceChange}, row.NumberKey(row.SpaceChange, kept), row.NumberKey(row.SpaceRun, 1)} {
		if bytes.Compare(k, end) < 0 {
			return policy, end, nil
		}
	}
	return policy, nil, nil
}

// runOf returns the run that a key belongs to.
func runOf(k []byte) row.RunID {
	if len(k) < row.NumberKeyLen || k[0] != row.SpaceRun {
		return row.InPlace
	}
	return row.RunID(binary.BigEndian.Uint64(k[1:]))
}

// ordered reports whether a table that begins with k contains rows that were written in order.
func (e *Engine) ordered(k []byte) bool {
	return k[0] == row.SpaceRun || ((k[0] == row.SpaceChange || k[0] == row.SpaceList) && bytes.Compare(k, row.NumberKey(k[0], e.Removing()+1)) >= 0)
}

// Removing returns the revision up to which history has been or is being removed. It is set before
// the first removal commits. A reader that loads it after taking a snapshot therefore knows what
// may be missing from the snapshot.
func (e *Engine) Removing() uint64 { return e.removing.Load() }

// SetRemoving sets what Removing returns. Older and newer changes get separate tables from then on.
func (e *Engine) SetRemoving(rev uint64) { e.removing.Store(rev) }

// SetLeases tells the engine how many leases the state has. A few are not worth a further table in
// each flush.
func (e *Engine) SetLeases(n int) { e.manyLeases.Store(n > 4096) }
