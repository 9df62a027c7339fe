package format0

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// Limits of apply that later formats do not share.
const (
	MaxLeases    = 100_000
	MaxSessions  = 10_000    // including those of members; see Evict
	MaxEntryKeys = 2_000_000 // live keys that the ranges in one log entry may contain

	// A comparison of a range with a revision is false if the index of revisions has more rows or
	// bytes than this after that revision.
	maxIndexRows  = 1000
	maxIndexBytes = 8 << 20
	indexRowBytes = 64 << 10 // the size at which an entry begins another row
)

// Space is the first byte of the keys that Rules keeps in a converted state. The second byte is one
// of the others.
const (
	Space = 0x0b

	rowIndexSize = 1 // last revision of an entry (8) + number (4) -> size of that row of the index
	rowHintCount = 2 // lease id (8) -> hintCount
	rowHint      = 3 // lease id (8) + user key
)

func rulesKey(row byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{Space, row}, n)
}

// RuleRows calls fn with the rows that Rules needs in the converted state.
func (s *State) RuleRows(fn func(key, value []byte) error) error {
	err := s.index(func(k []byte, _, _ uint64, size int) error {
		return fn(append([]byte{Space, rowIndexSize}, k...), binary.AppendUvarint(nil, uint64(size)))
	})
	if err == nil {
		err = s.Leases(func(l Lease) error { return fn(rulesKey(rowHintCount, l.ID), l.hints.encode()) })
	}
	if err != nil {
		return err
	}
	return s.space(spaceHint, func(k, _ []byte) error {
		if len(k) <= 8 {
			return corrupt("invalid hint %x", k)
		}
		return fn(append([]byte{Space, rowHint}, k...), nil)
	})
}

// Rules makes the decisions of apply that depend on rows which only format 0 had.
type Rules struct {
	// Batch is the open batch of the converted state. It must be indexed.
	Batch *pebble.Batch
	// Revision is the newest revision.
	Revision uint64
	// LeaseOf returns the lease that a key is attached to, or 0.
	LeaseOf func(key []byte) (uint64, error)
}

// NoteEntry records the size of the index rows for the changes of a log entry, which was applied at
// the given replicated time.
func (r Rules) NoteEntry(millis uint64, changes iter.Seq[Change]) error {
	var buf [binary.MaxVarintLen64]byte
	size := func(n uint64) int { return binary.PutUvarint(buf[:], n) }
	var rows []int
	revision := uint64(0)
	for c := range changes {
		if len(rows) == 0 || rows[len(rows)-1]+len(c.Key)+2*binary.MaxVarintLen64 > indexRowBytes {
			rows, revision = append(rows, 1+size(millis)), 0
		}
		rows[len(rows)-1] += size(c.Revision-revision) + size(c.Sub) + 1 + size(uint64(len(c.Key))) + len(c.Key)
		revision = c.Revision
	}
	for i, n := range rows {
		key := binary.BigEndian.AppendUint32(rulesKey(rowIndexSize, revision), uint32(i))
		if err := r.Batch.Set(key, binary.AppendUvarint(nil, uint64(n)), nil); err != nil {
			return err
		}
	}
	return nil
}

// TooOld reports whether earlier entries have changed too much since a revision for ranges to be
// compared with it.
func (r Rules) TooOld(since uint64) (old bool, err error) {
	rows, size := 0, uint64(0)
	err = scan(r.Batch, rulesKey(rowIndexSize, since+1), []byte{Space, rowIndexSize + 1}, false, func(k, v []byte) error {
		f := fields{b: v}
		rows, size = rows+1, size+f.uvarint()
		if !f.done() {
			return corrupt("invalid row %x", k)
		}
		if old = rows > maxIndexRows || size > maxIndexBytes; old {
			return errStop
		}
		return nil
	})
	return old, err
}

// Valid reports whether format 0 accepts a transaction that kv.Txn.Validate accepts. It refuses a
// nested transaction that puts a key in one branch and deletes it in the other.
func Valid(t *kv.Txn) bool {
	for _, op := range slices.Concat(t.Then, t.Else) {
		if op.Txn == nil {
			continue
		}
		// Validate does not detect the conflict, because only one of the two branches runs.
		var puts []string
		var deletes []kv.Range
		walk(op.Txn, func(op *kv.Op) {
			if key, _, _ := op.Range.Bounds(); op.Kind == kv.OpSet {
				puts = append(puts, key)
			} else if op.Kind == kv.OpDelete {
				deletes = append(deletes, op.Range)
			}
		})
		slices.Sort(puts)
		for _, r := range deletes {
			from, _, _ := r.Bounds()
			if i, _ := slices.BinarySearch(puts, from); i < len(puts) && r.Contains(puts[i]) {
				return false
			}
		}
	}
	return true
}

// walk calls fn with the operations in all branches of t and of its nested transactions.
func walk(t *kv.Txn, fn func(*kv.Op)) {
	for _, branch := range [...][]kv.Op{t.Then, t.Else} {
		for i := range branch {
			if op := &branch[i]; op.Txn != nil {
				walk(op.Txn, fn)
			} else {
				fn(op)
			}
		}
	}
}

// Use records when a session last applied a batch. For a new session, Index is the index after the
// previous entry that was applied.
type Use struct{ Millis, Index uint64 }

// Evict returns the session that ends when there is no space for a new one.
func Evict(sessions iter.Seq2[command.SessionID, Use]) (oldest command.SessionID) {
	var at Use
	for id, u := range sessions {
		if oldest == command.NoSession || cmp.Or(cmp.Compare(u.Millis, at.Millis), cmp.Compare(u.Index, at.Index), bytes.Compare(id[:], oldest[:])) < 0 {
			oldest, at = id, u
		}
	}
	return oldest
}
