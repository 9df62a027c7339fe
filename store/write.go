package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

func (a *applier) set(op *command.Op) (command.OpResult, error) {
	res := command.OpResult{Status: command.OK}
	if !validPut(op) {
		res.Status = command.Invalid
		return res, nil
	}
	before, err := a.newest(op.Key)
	if err != nil {
		return res, err
	}
	if op.Conditional && !conditionHolds(&before, op.IfRevision) {
		res.Status = command.Conflict
		return res, nil
	}
	t := txnRun{a: a, rev: uint64(a.st.Revision) + 1}
	lease, ttl, err := t.leaseAfter(op.Key, &before, op.Lease, op.TTL, op.KeepLease)
	if err != nil {
		if res.Status = refusal(err); res.Status == command.OK {
			return res, err
		}
		return res, nil
	}
	if op.ReturnPrev && before.Live() {
		if err := a.returnPrev(&res, op.Key, &before); err != nil {
			return res, err
		}
	}
	a.st.Revision++
	return res, a.write(a.put(uint64(a.st.Revision), op.Key, 0, &before, lease, ttl, op.Value))
}

// validPut checks the key and the TTL of a Set or Add.
func validPut(op *command.Op) bool {
	return len(op.Key) > 0 && (op.TTL == 0 || validTTL(op.TTL))
}

// returnPrev adds the key's previous item to the result. It returns errNoSpace if this would make
// the batch's results too large.
func (a *applier) returnPrev(res *command.OpResult, key []byte, before *row.Version) error {
	if err := a.appendPrev(res, key, before); err != nil {
		return err
	}
	return a.returns(res.PrevBytes())
}

// conditionHolds reports whether the key's ModRevision is want. If want is 0, the key must not
// exist.
func conditionHolds(v *row.Version, want uint64) bool {
	if want == 0 {
		return !v.Live()
	}
	return v.Live() && v.Mod == want
}

func (a *applier) delete(op *command.Op) (command.OpResult, error) {
	res := command.OpResult{Status: command.OK}
	if len(op.Key) == 0 {
		res.Status = command.Invalid
		return res, nil
	}
	before, err := a.newest(op.Key)
	if err != nil {
		return res, err
	}
	if op.Conditional && !conditionHolds(&before, op.IfRevision) {
		res.Status = command.Conflict
		return res, nil
	}
	if !before.Live() {
		return res, nil // deleting a key that does not exist does not advance the revision
	}
	if op.ReturnPrev {
		if err := a.returnPrev(&res, op.Key, &before); err != nil {
			return res, err
		}
	}
	a.st.Revision++
	res.Deleted = 1
	return res, a.write(a.removal(uint64(a.st.Revision), op.Key, 0, &before))
}

// deleteRange deletes all keys in a range at a single revision. Each key's deletion is a separate
// change, so that the key's history remains readable. A small log entry can delete many keys, so
// the number and total size of the keys are limited. These limits are checked before anything is
// changed.
func (a *applier) deleteRange(op *command.Op) (res command.OpResult, err error) {
	res.Status = command.OK
	if !op.Open && string(op.Key) > string(op.To) {
		res.Status = command.Invalid
		return res, nil
	}
	limit := a.limits.rangeKeys
	if op.MaxKeys > 0 {
		limit = min(limit, op.MaxKeys)
	}
	var keys []row.KeyVersion
	bytes := uint64(0)
	for key, v := range a.liveKeys(op.Key, op.To, op.Open, false, &err) {
		bytes += uint64(len(key))
		keys = append(keys, row.KeyVersion{Key: slices.Clone(key), Version: *v})
		if op.ReturnPrev {
			if err := a.appendPrev(&res, key, v); err != nil {
				return res, err
			}
			bytes += uint64(len(res.Prev[len(res.Prev)-1].Value))
			if err := a.returns(int(bytes)); err != nil {
				return res, err
			}
		}
		if uint64(len(keys)) > limit || bytes > a.limits.rangeBytes {
			return command.OpResult{Status: command.TooLarge}, nil
		}
	}
	if errors.Is(err, errTooManyDead) {
		return command.OpResult{Status: command.TooLarge}, nil
	}
	if err != nil {
		return res, err
	}
	if len(keys) == 0 {
		return res, nil
	}
	a.st.Revision++
	res.Deleted = uint64(len(keys))
	for i := range keys {
		if err := a.write(a.removal(uint64(a.st.Revision), keys[i].Key, uint64(i), &keys[i].Version)); err != nil {
			return res, err
		}
	}
	return res, nil
}

func (a *applier) compact(op *command.Op) (command.OpStatus, error) {
	rev := kv.Revision(op.Revision)
	switch {
	case rev <= a.st.Compacted:
		return command.Compacted, nil
	case rev > a.st.Revision:
		return command.Future, nil
	}
	a.st.Compacted = rev
	return command.OK, nil
}

// put adds a put at revision rev to the overlay. lease and ttl were returned by leaseAfter.
func (a *applier) put(rev uint64, key []byte, sub uint64, before *row.Version, lease, ttl uint64, value []byte) *row.Change {
	c := a.stage(key, sub, before, before.Put(before.Next(rev, uint64(a.st.Compacted)), lease), value)
	c.TTL = ttl
	return c
}

// removal adds a deletion at revision rev to the overlay.
func (a *applier) removal(rev uint64, key []byte, sub uint64, before *row.Version) *row.Change {
	return a.stage(key, sub, before, before.Next(rev, uint64(a.st.Compacted)), nil)
}

func (a *applier) stage(key []byte, sub uint64, before *row.Version, after row.Version, value []byte) *row.Change {
	after.Sub = sub
	a.over.add(row.Change{Key: string(key), Version: after, Value: value, Held: before.Lease})
	return &a.over.changes[len(a.over.changes)-1]
}

// write adds a change in the overlay to the Pebble batch and to the hash of effects.
func (a *applier) write(c *row.Change) error {
	if err := a.moveLease(c.Key, c.Held, c.Lease, c.TTL); err != nil {
		return err
	}
	if a.st.oldRules && c.Lease != 0 {
		if err := a.oldRules().Attached(c.Lease, c.Key); err != nil {
			return err
		}
	}
	if !c.Live() {
		if err := a.batch.Set(row.DeletedKey(c.Mod, c.Key), nil, nil); err != nil {
			return err
		}
	}
	var buf [128]byte
	header := c.Version.Append(buf[:0])
	op := a.batch.SetDeferred(row.NumberKeyLen+len(c.Key), len(header)+len(c.Value))
	row.AppendChangeKey(op.Key[:0], c.Mod, c.Key)
	copy(op.Value[copy(op.Value, header):], c.Value)
	if err := op.Finish(); err != nil {
		return err
	}
	a.hashChange(c)
	return nil
}

// hashChange adds a change to the hash of effects, leaving out the parts that may differ between
// members. It adds only a checksum of the value, because hashing entire values with SHA-256 took up
// 3% of a Set's CPU time.
func (a *applier) hashChange(c *row.Change) {
	b := a.scratch
	for _, u := range [...]uint64{c.Mod, c.Sub, c.Create, c.Number, c.Lease, uint64(len(c.Key)), uint64(len(c.Value)),
		uint64(crc32.Checksum(c.Value, castagnoli))} {
		b = binary.AppendUvarint(b, u)
	}
	b = append(b, c.Key...)
	if len(b) > 4096 { // only a buffer: the hash is the same for any size
		a.chain.Write(b)
		b = b[:0]
	}
	a.scratch = b
}
