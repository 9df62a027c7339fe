package format0

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/replkv/replkv/kv"
)

// A lease of format 0 has a hint for each key that was put with it. The hint stays when the key is
// detached, and is then stale. The limits of a lease apply to its hints, and stale hints are
// removed only from time to time. So a put can fail even though the lease has few keys.
const (
	maxHints     = 10_000
	maxHintBytes = 2 << 20
)

// hintCount describes the hints of a lease.
type hintCount struct {
	keys, bytes uint64
	checked     uint64 // the revision at which a search last found no stale hints
}

func (c hintCount) encode() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(nil, c.keys), c.bytes), c.checked)
}

func (c hintCount) fits(keys, bytes uint64) bool {
	return c.keys+keys <= maxHints && c.bytes+bytes <= maxHintBytes
}

func hintKey(lease uint64, key string) []byte { return append(rulesKey(rowHint, lease), key...) }

func (r Rules) hintCount(lease uint64) (hintCount, error) {
	b, err := get(r.Batch, rulesKey(rowHintCount, lease))
	if b == nil || err != nil {
		return hintCount{}, err
	}
	f := fields{b: b}
	c := hintCount{f.uvarint(), f.uvarint(), f.uvarint()}
	if !f.done() {
		return c, corrupt("invalid number of hints of lease %d", lease)
	}
	return c, nil
}

// Reservations counts the hints that one operation adds to each lease.
type Reservations map[uint64]struct{ keys, bytes uint64 }

// Reserve reports whether the lease has space for the key, in addition to the keys that the
// operation has already reserved space for.
func (r Rules) Reserve(reserved Reservations, lease uint64, key string) (bool, error) {
	if hint, err := get(r.Batch, hintKey(lease, key)); hint != nil || err != nil {
		return true, err
	}
	more := reserved[lease]
	more.keys++
	more.bytes += uint64(len(key))
	reserved[lease] = more
	c, err := r.hintCount(lease)
	return c.fits(more.keys, more.bytes), err
}

// BeforeTxn calls MakeSpace for the keys that any branch of t attaches to a lease.
func (r Rules) BeforeTxn(t *kv.Txn) error {
	keys := map[uint64][]string{}
	walk(t, func(op *kv.Op) {
		if key, _, _ := op.Range.Bounds(); op.Lease != 0 {
			keys[uint64(op.Lease)] = append(keys[uint64(op.Lease)], key)
		}
	})
	for _, lease := range slices.Sorted(maps.Keys(keys)) {
		if err := r.MakeSpace(lease, keys[lease]...); err != nil {
			return err
		}
	}
	return nil
}

// MakeSpace removes the stale hints of a lease that has no space for the keys. It must be called
// before the operation changes anything. It has no effect if the lease does not exist.
func (r Rules) MakeSpace(lease uint64, keys ...string) error {
	row, err := get(r.Batch, rulesKey(rowHintCount, lease))
	if row == nil || err != nil {
		return err
	}
	reserved, fits := Reservations{}, true
	for i := 0; i < len(keys) && fits; i++ {
		if fits, err = r.Reserve(reserved, lease, keys[i]); err != nil {
			return err
		}
	}
	if fits {
		return nil
	}
	c, err := r.hintCount(lease)
	if err != nil || (c.checked > 0 && r.Revision < c.checked+1+c.keys/64) {
		return err
	}
	var stale [][]byte
	lower := hintKey(lease, "")
	err = scan(r.Batch, lower, hintKey(lease+1, ""), false, func(k, _ []byte) error {
		attached, err := r.LeaseOf(k[len(lower):])
		if attached != lease {
			stale = append(stale, bytes.Clone(k))
		}
		return err
	})
	if len(stale) == 0 {
		c.checked = r.Revision
	}
	for i := 0; i < len(stale) && err == nil; i++ {
		c.keys--
		c.bytes -= uint64(len(stale[i]) - len(lower))
		err = r.Batch.Delete(stale[i], nil)
	}
	if err != nil {
		return err
	}
	return r.Batch.Set(rulesKey(rowHintCount, lease), c.encode(), nil)
}

// Granted records a new lease.
func (r Rules) Granted(lease uint64) error {
	return r.Batch.Set(rulesKey(rowHintCount, lease), hintCount{}.encode(), nil)
}

// Attached records that a key was put with a lease.
func (r Rules) Attached(lease uint64, key string) error {
	if hint, err := get(r.Batch, hintKey(lease, key)); hint != nil || err != nil {
		return err
	}
	c, err := r.hintCount(lease)
	if err != nil {
		return err
	}
	c.keys++
	c.bytes += uint64(len(key))
	return errors.Join(r.Batch.Set(hintKey(lease, key), nil, nil), r.Batch.Set(rulesKey(rowHintCount, lease), c.encode(), nil))
}

// Revoked removes the hints of a lease. It deletes them one by one, because many deletions of
// ranges would slow down all later reads.
func (r Rules) Revoked(lease uint64) error {
	err := scan(r.Batch, hintKey(lease, ""), hintKey(lease+1, ""), false, func(k, _ []byte) error { return r.Batch.Delete(bytes.Clone(k), nil) })
	return errors.Join(err, r.Batch.Delete(rulesKey(rowHintCount, lease), nil))
}
