package store

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/internal/base/verbs"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/leasetable"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// leases contains the leases as apply sees them. Each key attached to a lease has a row in
// row.SpaceHeld.
type leases struct {
	committed *leasetable.Table // the table that readers see
	count     int               // includes the open batch
	// The changes in the open batch: leases that have changed, and keys that were attached (true) or
	// detached (false).
	changed map[kv.LeaseID]changedLease
	keys    map[kv.LeaseID]map[string]bool

	peaks struct{ changed, keys collection.Peak }
}

type changedLease struct {
	Lease
	there bool
}

func (t *leases) adopt(committed *leasetable.Table) {
	t.committed, t.count = committed, committed.Len()
	t.peaks.changed, t.peaks.keys = 0, 0
	t.changed, t.keys = make(map[kv.LeaseID]changedLease), make(map[kv.LeaseID]map[string]bool)
}

func (t *leases) get(id kv.LeaseID) (Lease, bool) {
	if l, ok := t.changed[id]; ok {
		return l.Lease, l.there
	}
	l, ok := t.committed.Get(id)
	return leaseFromTable(l), ok
}

// setLease changes or creates a lease. See writeLeases.
func (a *applier) setLease(l Lease) {
	if _, ok := a.leases.get(l.ID); !ok {
		a.leases.count++
	}
	a.leases.changed[l.ID] = changedLease{l, true}
	a.scratch = l.append(append(a.scratch, row.LeaseKey(l.ID)...)) // included in the hash of effects
}

// writeLeases adds the rows of the changed leases to the open batch. It writes each row once, although a lease
// changes with each key that is attached or detached.
func (a *applier) writeLeases() (err error) {
	for _, id := range slices.Sorted(maps.Keys(a.leases.changed)) {
		a.looked()
		if l := a.leases.changed[id]; l.there {
			err = errors.Join(err, a.batch.Set(row.LeaseKey(id), l.append(nil), nil))
		} else {
			err = errors.Join(err, a.batch.Delete(row.LeaseKey(id), nil))
		}
	}
	return err
}

func (a *applier) grant(op *command.Op) (command.OpStatus, error) {
	id := kv.LeaseID(op.Lease)
	switch {
	case op.Lease == 0 || op.Lease > command.MaxLeaseID || op.TTL < command.MinLeaseTTL || op.TTL > command.MaxLongLeaseTTL:
		return command.Invalid, nil
	case a.hasLease(id):
		return command.Exists, nil
	case a.leases.count >= a.mostGranted():
		return command.Full, nil
	case a.st.oldRules:
		if err := a.oldRules().Granted(op.Lease); err != nil {
			return 0, err
		}
	}
	a.setLease(Lease{ID: id, Generation: a.at, TTL: millis(op.TTL), Remaining: millis(op.TTL)})
	return command.OK, nil
}

// mostGranted returns the number of leases at which a Grant fails. From format 4 on, it is a sixteenth above the limit
// for keys with a TTL, so that those cannot keep sessions and locks from starting.
func (a *applier) mostGranted() int {
	if a.st.Format() < command.Format4 {
		return a.limits.leases
	}
	return a.limits.leases + a.limits.leases/16
}

func (a *applier) hasLease(id kv.LeaseID) bool {
	_, ok := a.leases.get(id)
	return ok
}

// leaseOf returns the lease that op refers to. If op is a decision that a leader made based on its
// clock, op.Term must be the term of the current entry, because after a change of leader, only the
// new leader's clock counts.
func (a *applier) leaseOf(op *command.Op) (Lease, command.OpStatus) {
	l, ok := a.leases.get(kv.LeaseID(op.Lease))
	switch {
	case op.Term != 0 && op.Term != a.st.CommandTerm: // CommandTerm is the term of the current entry
		return l, command.Stale
	case !ok:
		return l, command.LeaseNotFound
	case op.Term != 0 && op.Generation != l.Generation:
		return l, command.Stale
	}
	return l, command.OK
}

func (a *applier) renew(op *command.Op) (command.OpStatus, error) {
	l, status := a.leaseOf(op)
	if status != command.OK {
		return status, nil
	}
	if op.Term == 0 || millis(op.TTL) > l.TTL || op.TTL > command.MaxLongLeaseTTL {
		return command.Invalid, nil
	}
	if l.Remaining, *l.since() = millis(op.TTL), a.present; l.Remaining == l.TTL {
		*l.since() = 0 // it has been kept alive, and the next keep-alives need no entry
	}
	a.setLease(l)
	return command.OK, nil
}

// revoke ends a lease and deletes its keys in key order, all at the same revision.
func (a *applier) revoke(op *command.Op) (res command.OpResult, err error) {
	l, status := a.leaseOf(op)
	if res.Status = status; status != command.OK {
		return res, nil
	}
	if err := a.looksAt(int(l.Keys)); err != nil {
		return res, err
	}
	keys, err := a.heldKeys(&l)
	if err != nil {
		return res, err
	}
	if len(keys) > 0 {
		a.st.Revision++
	}
	res.Deleted = uint64(len(keys))
	for i, key := range keys {
		before, err := a.newest([]byte(key))
		if err == nil {
			err = a.write(a.removal(uint64(a.st.Revision), []byte(key), uint64(i), &before))
		}
		if err != nil {
			return res, err
		}
	}
	l, ok := a.leases.get(l.ID)
	if !ok {
		return res, nil // the lease ended with its last key
	}
	return res, a.endLease(l)
}

// endLease deletes a lease that has no keys left.
func (a *applier) endLease(l Lease) error {
	if a.st.oldRules {
		if err := a.oldRules().Revoked(uint64(l.ID)); err != nil {
			return err
		}
	}
	a.leases.changed[l.ID] = changedLease{l, false}
	a.leases.count--
	a.scratch = append(append(a.scratch, row.LeaseKey(l.ID)...), 0) // included in the hash of effects; 0 cannot be mistaken for a row, because a row starts with its version
	return nil
}

// leaseAfter returns the lease that a key is attached to after a Set. rev and sub identify the
// Set's change, and before is the version that it replaces. If the returned TTL is not 0, the Set
// creates the key's own lease, or renews it, with that TTL.
func (a *applier) leaseAfter(before *row.Version, lease, ttl uint64, keep bool, rev, sub uint64) (id, after uint64) {
	switch {
	case keep && before.Live():
		return before.Lease, 0
	case ttl == 0:
		return lease, 0
	}
	// Renew the lease only if no other keys are attached to it, because the caller may not have access
	// to the other keys.
	if l, ok := a.leases.get(kv.LeaseID(before.Lease)); ok && l.Own && l.Keys == 1 {
		return before.Lease, ttl
	}
	// This id is available unless a user has chosen it for a lease. The next candidate is
	// pseudo-random, so that a user cannot slow down many Sets by occupying consecutive ids.
	id = a.ownLeaseID(rev, sub)
	for id == 0 || a.hasLease(kv.LeaseID(id)) {
		id = (id*0x9e3779b97f4a7c15 + 1) & command.MaxLeaseID
	}
	return id, ttl
}

// ownLeaseID returns the first candidate for the ID of a key's own lease. From format 4 on, it depends on the writer's session, which no
// other caller knows. Otherwise a caller could have a Revoke of that ID authorized while the lease has no key yet. The high bits
// follow the revision, so that the rows of new leases lie together. The keys of one transaction get consecutive IDs, because
// hasLease does not know their leases yet.
func (a *applier) ownLeaseID(rev, sub uint64) uint64 {
	if a.st.Format() < command.Format4 || a.writer == command.NoSession {
		return (rev<<20 + sub) & command.MaxLeaseID
	}
	var input [24]byte
	copy(input[:], a.writer[:])
	binary.BigEndian.PutUint64(input[16:], rev)
	sum := sha256.Sum256(input[:])
	n := (binary.BigEndian.Uint64(sum[:])>>24 + sub) % (1 << 39)
	return (rev>>10<<40 | n>>19<<20 | verbs.DrawnBit | n%(1<<19)) & command.MaxLeaseID
}

// moveLease detaches a key from one lease and attaches it to another. 0 means no lease. If ttl is
// not 0, the new lease is the key's own, and moveLease creates or renews it.
func (a *applier) moveLease(key string, from, to, ttl uint64) error {
	if from == to && ttl == 0 {
		return nil
	}
	if from != 0 && from != to {
		l, _ := a.leases.get(kv.LeaseID(from))
		l.Keys--
		l.KeyBytes -= uint64(len(key))
		a.noteHeld(l.ID, key, false)
		err := a.batch.Delete(row.HeldKey(l.ID, key), nil)
		if l.Own && l.Keys == 0 {
			err = errors.Join(err, a.endLease(l))
		} else {
			a.setLease(l)
		}
		if err != nil {
			return err
		}
	}
	if to != 0 {
		// The key's own lease may have ended earlier in the same transaction. In that case, get still
		// returns it, and setLease re-creates it.
		l, _ := a.leases.get(kv.LeaseID(to))
		if ttl != 0 {
			l = Lease{ID: kv.LeaseID(to), Generation: a.at, TTL: millis(ttl), Remaining: millis(ttl), Keys: l.Keys, KeyBytes: l.KeyBytes, Own: true}
			*l.since() = a.present // most such keys are never kept alive
		}
		if from == to {
			a.setLease(l)
			return nil
		}
		l.Keys++
		l.KeyBytes += uint64(len(key))
		a.noteHeld(l.ID, key, true)
		a.setLease(l)
		return a.batch.Set(row.HeldKey(l.ID, key), nil, nil)
	}
	return nil
}

func (a *applier) noteHeld(id kv.LeaseID, key string, there bool) {
	m := a.leases.keys[id]
	if m == nil {
		m = make(map[string]bool)
		a.leases.keys[id] = m
	}
	m[key] = there
}

// heldKeys returns the sorted keys attached to a lease, taking into account the changes in the open
// batch.
func (a *applier) heldKeys(l *Lease) ([]string, error) {
	if l.Keys == 0 {
		return nil, nil
	}
	open := a.leases.keys[l.ID]
	committed, err := heldKeys(a.db, l.ID)
	keys := slices.DeleteFunc(committed, func(key string) bool {
		_, changed := open[key]
		return changed
	})
	for key, there := range open {
		if there {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys, err
}

func heldKeys(r pebble.Reader, id kv.LeaseID) (keys []string, err error) {
	for k := range row.Keys(r, row.HeldKey(id, ""), row.HeldKey(id+1, ""), &err) {
		keys = append(keys, string(k[row.NumberKeyLen:]))
	}
	return keys, err
}

// publishLeases publishes the lease changes in the open batch. It must be called before readers see
// the batch's index.
func (a *applier) publishLeases() {
	if len(a.leases.changed) == 0 {
		return
	}
	ids := slices.Sorted(maps.Keys(a.leases.changed))
	t := a.leases.committed
	t.Lock()
	defer t.Unlock()
	for _, id := range ids {
		l := a.leases.changed[id]
		if a.s.opts.OnLease != nil { // first, because the leader's timers compare the lease with the table's
			a.s.opts.OnLease(id, l.Lease, l.there)
		}
		if l.there {
			t.Set(l.forTable())
		} else {
			t.Delete(id)
		}
		a.s.looks.Add(1)
	}
	a.s.countLeases(t)
	a.leases.changed = collection.ClearMap(a.leases.changed, &a.leases.peaks.changed)
}
