// Package kvmodel is a model of the store for use in tests. It keeps every version of every key,
// without batches, caches or files. It is as simple as possible, so that it is obviously correct.
package kvmodel

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math/big"
	"slices"
	"time"

	"github.com/replkv/replkv/kv"
)

// Model is a store. Create it with New.
type Model struct {
	Rev, Compacted kv.Revision
	Keys           map[string][]kv.Item     // all versions of a key, oldest first; Version 0 marks a deletion
	Order          map[kv.Revision][]string // the keys that were changed at a revision, in order

	Leases    map[kv.LeaseID]bool // the leases that exist
	Own       map[kv.LeaseID]Own  // the leases that belong to keys with a TTL
	LeaseKeys int                 // maximum number of keys per lease; 0 means no limit
	Session   []byte              // of the writer, from format 4 on; the IDs of own leases depend on it
	Format6   bool                // a TTL does not renew a lease that its transaction names

	named map[kv.LeaseID]bool // by the steps of the running transaction
}

// Own is a lease that was created by a Set with a TTL. It ends when it has no keys left.
type Own struct {
	TTL time.Duration
	Rev kv.Revision // revision of the last Set with a TTL
}

// New returns an empty store.
func New() Model {
	return Model{Rev: 1, Keys: map[string][]kv.Item{}, Order: map[kv.Revision][]string{}, Leases: map[kv.LeaseID]bool{}, Own: map[kv.LeaseID]Own{}}
}

// At returns the item for key at revision rev. The caller must not modify its value.
func (m *Model) At(key string, rev kv.Revision) (kv.Item, bool) {
	h := m.Keys[key]
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].ModRevision <= rev {
			return h[i], h[i].Version > 0
		}
	}
	return kv.Item{}, false
}

// Scan returns the items in r at revision rev, in key order or in reverse.
func (m *Model) Scan(r kv.Range, rev kv.Revision, reverse bool) []kv.Item {
	var out []kv.Item
	for k := range m.Keys {
		if it, ok := m.At(k, rev); ok && r.Contains(k) {
			out = append(out, it)
		}
	}
	slices.SortFunc(out, func(a, b kv.Item) int {
		if reverse {
			a, b = b, a
		}
		return cmp.Compare(a.Key, b.Key)
	})
	return out
}

// Put writes key at revision Rev.
func (m *Model) Put(key string, value []byte, lease kv.LeaseID) {
	it := kv.Item{Key: key, Value: append([]byte{}, value...), CreateRevision: m.Rev, ModRevision: m.Rev, Version: 1, Lease: lease}
	if prev, ok := m.At(key, m.Rev); ok {
		it.CreateRevision, it.Version = prev.CreateRevision, prev.Version+1
	}
	m.add(it)
}

func (m *Model) add(it kv.Item) {
	m.Keys[it.Key] = append(m.Keys[it.Key], it)
	m.Order[m.Rev] = append(m.Order[m.Rev], it.Key)
}

// Remove deletes an existing key at revision Rev.
func (m *Model) Remove(key string) {
	m.add(kv.Item{Key: key, ModRevision: m.Rev})
}

// LeaseOf returns the lease that key is attached to after a Set with these options at revision rev.
// With a TTL, it creates or renews the key's own lease.
func (m *Model) LeaseOf(key string, rev kv.Revision, lease kv.LeaseID, keep bool, ttl time.Duration) kv.LeaseID {
	it, ok := m.At(key, m.Rev)
	switch {
	case ok && keep:
		return it.Lease
	case ttl == 0:
		return lease
	}
	before := *m
	before.Rev = rev - 1
	if lease = it.Lease; m.Own[lease].TTL == 0 || len(before.On(lease)) != 1 || m.named[lease] {
		lease = kv.LeaseID(rev)<<20 + kv.LeaseID(len(m.Order[rev]))
		if m.Session != nil {
			sum := sha256.Sum256(binary.BigEndian.AppendUint64(slices.Clone(m.Session), uint64(rev)))
			n := (kv.LeaseID(binary.BigEndian.Uint64(append([]byte{0, 0, 0}, sum[:5]...))) + kv.LeaseID(len(m.Order[rev]))) % (1 << 39)
			lease = kv.LeaseID(rev/1024)<<40 + (2*(n>>19)+1)<<19 + n%(1<<19)
		}
	}
	m.Leases[lease], m.Own[lease] = true, Own{ttl, rev}
	return lease
}

// Tidy ends leases that were created by a Set with a TTL and have no keys left. Call it after each
// Put and Remove.
func (m *Model) Tidy() {
	for id := range m.Own {
		if len(m.On(id)) == 0 {
			delete(m.Own, id)
			delete(m.Leases, id)
		}
	}
}

// On returns the items that are attached to a lease.
func (m *Model) On(lease kv.LeaseID) []kv.Item {
	return slices.DeleteFunc(m.Scan(kv.All(), m.Rev, false), func(it kv.Item) bool { return it.Lease != lease })
}

// Revoke ends an existing lease and deletes its keys.
func (m *Model) Revoke(lease kv.LeaseID) (removed int) {
	items := m.On(lease)
	delete(m.Leases, lease)
	delete(m.Own, lease)
	if len(items) > 0 {
		m.Rev++
	}
	for _, it := range items {
		m.Remove(it.Key)
	}
	return len(items)
}

// Txn executes a valid transaction. It changes nothing if a lease does not exist (ErrLeaseNotFound)
// or has too many keys (ErrTooLarge), or if an add fails. The model has no other limits.
func (m *Model) Txn(t *kv.Txn) (kv.TxnResult, error) {
	defer m.Tidy()
	if m.Format6 {
		m.named = map[kv.LeaseID]bool{}
		defer clear(m.named)
		m.noteNamed(t)
	}
	own := maps.Clone(m.Own)
	m.Rev++
	r := run{m: m, hung: map[kv.LeaseID]map[string]bool{}}
	res, err := r.txn(t)
	if err != nil {
		for _, key := range r.changed {
			m.Keys[key] = slices.DeleteFunc(m.Keys[key], func(it kv.Item) bool { return it.ModRevision == m.Rev })
		}
		r.changed = nil
		for id := range m.Own {
			if _, ok := own[id]; !ok {
				delete(m.Leases, id)
			}
		}
		m.Own = own
		delete(m.Order, m.Rev)
	}
	if len(r.changed) == 0 {
		m.Rev--
	}
	res.Revision = m.Rev
	return res, err
}

func (m *Model) noteNamed(t *kv.Txn) {
	for _, op := range slices.Concat(t.Then, t.Else) {
		m.named[op.Lease] = true
		if op.Kind == kv.OpTxn {
			m.noteNamed(op.Txn)
		}
	}
}

// run is a transaction that is being executed.
type run struct {
	m       *Model
	changed []string
	// For each lease that this transaction attaches keys to, hung contains all of the lease's keys,
	// including those attached earlier.
	hung map[kv.LeaseID]map[string]bool
}

func (r *run) txn(t *kv.Txn) (res kv.TxnResult, err error) {
	res.Succeeded = !slices.ContainsFunc(t.If, func(c kv.Compare) bool { return !r.m.holds(&c) })
	ops := t.Then
	if !res.Succeeded {
		ops = t.Else
	}
	res.Results = make([]kv.OpResult, len(ops))
	for i := range ops {
		if err := r.step(&ops[i], &res.Results[i]); err != nil {
			return res, err
		}
	}
	return res, nil
}

func (r *run) step(op *kv.Op, res *kv.OpResult) error {
	m := r.m
	switch op.Kind {
	case kv.OpTxn:
		inner, err := r.txn(op.Txn)
		res.Txn = &inner
		return err
	case kv.OpGet:
		items := m.Scan(op.Range, m.Rev, op.Reverse)
		if res.Count = int64(len(items)); op.CountOnly {
			return nil
		}
		if op.Limit > 0 && len(items) > op.Limit {
			items, res.More, res.Count = items[:op.Limit], true, int64(op.Limit)
		}
		for _, it := range items {
			if op.KeysOnly {
				it.Value = nil
			}
			res.Items = append(res.Items, it)
		}
		return nil
	}
	items := m.Scan(op.Range, m.Rev, false)
	if op.ReturnPrev {
		res.Items = items
	}
	switch op.Kind {
	case kv.OpSet:
		return r.set(op)
	case kv.OpAdd:
		return r.add(op, items, res)
	}
	res.Count = int64(len(items))
	for _, it := range items {
		m.Remove(it.Key)
		r.changed = append(r.changed, it.Key)
	}
	return nil
}

// add executes an OpAdd. items contains the key's item, if it exists.
func (r *run) add(op *kv.Op, items []kv.Item, res *kv.OpResult) error {
	sum := new(big.Int)
	for _, it := range items {
		if _, ok := sum.SetString(string(it.Value), 10); !ok || sum.String() != string(it.Value) || !sum.IsInt64() {
			return kv.ErrNotInteger
		}
	}
	if !sum.Add(sum, big.NewInt(op.Delta)).IsInt64() {
		return kv.ErrOverflow
	}
	res.Sum = sum.Int64()
	return r.set(&kv.Op{Range: op.Range, Value: []byte(sum.String()), Lease: op.Lease, TTL: op.TTL, KeepLease: true})
}

func (r *run) set(op *kv.Op) error {
	key, _, _ := op.Range.Bounds()
	lease := r.m.LeaseOf(key, r.m.Rev, op.Lease, op.KeepLease, op.TTL)
	if lease != 0 {
		if !r.m.Leases[lease] {
			return kv.ErrLeaseNotFound
		}
		hung := r.hung[lease]
		if hung == nil {
			hung = map[string]bool{}
			r.hung[lease] = hung
			before := *r.m
			before.Rev-- // the state before the transaction
			for _, it := range before.On(lease) {
				hung[it.Key] = true
			}
		}
		hung[key] = true
		if r.m.LeaseKeys > 0 && len(hung) > r.m.LeaseKeys {
			return kv.ErrTooLarge
		}
	}
	r.m.Put(key, op.Value, lease)
	r.changed = append(r.changed, key)
	return nil
}

func (m *Model) holds(c *kv.Compare) bool {
	if c.Target == kv.TargetUnchanged {
		for key, versions := range m.Keys {
			for _, v := range versions {
				if c.Range.Contains(key) && int64(v.ModRevision) > c.Number {
					return false
				}
			}
		}
		return c.Number >= int64(m.Compacted)
	}
	items := m.Scan(c.Range, m.Rev, false)
	if len(items) == 0 {
		return c.Target != kv.TargetValue && c.Holds(&kv.Item{})
	}
	return !slices.ContainsFunc(items, func(it kv.Item) bool { return !c.Holds(&it) })
}
