package index

import (
	"errors"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// GetCached returns the item stored under key at revision rev, which may be in the future, without
// reading from the disk. ok is false if the answer is not in memory, or its value has more than
// maxValue bytes. The index must still have the history after rev.
func (x *Index) GetCached(key string, rev uint64, maxValue int) (item kv.Item, ok bool, err error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.getCachedLocked(key, rev, false, maxValue)
}

// GetCachedAt is like GetCached, but ok is also false if rev is outside the history.
func (x *Index) GetCachedAt(key string, rev kv.Revision, maxValue int) (item kv.Item, ok bool, err error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if !x.mu.state.has(rev) {
		return item, false, nil
	}
	return x.getCachedLocked(key, uint64(rev), false, maxValue)
}

func (x *Index) getCachedLocked(key string, rev uint64, keyOnly bool, maxValue int) (item kv.Item, ok bool, err error) {
	r := x.mu.find([]byte(key))
	switch {
	case r == nil && x.absentLocked([]byte(key)):
		return item, true, kv.ErrNotFound
	case r == nil || r.mod() > rev:
		return item, false, nil
	}
	v := r.head()
	if keyOnly && v.Live() {
		return v.Item(key), true, nil
	}
	if value := r.value(); value != nil && len(value) <= maxValue {
		item = v.Item(key)
		item.Value = row.Clone(value)
		return item, true, nil
	}
	if !v.Live() {
		return item, true, kv.ErrNotFound
	}
	return item, false, nil
}

// Get returns the item stored under key at revision rev, which may be in the future.
func (x *Index) Get(key string, rev uint64) (kv.Item, error) {
	for {
		x.mu.RLock()
		rotations := x.mu.rotations
		r := x.mu.find([]byte(key))
		if value := r.value(); value != nil && r.mod() <= rev {
			v := r.head()
			item := v.Item(key)
			item.Value = row.Clone(value)
			x.mu.RUnlock()
			return item, nil
		}
		var v row.Version
		var err error
		if r != nil {
			v, err = r.version()
		}
		absent := r == nil && x.absentLocked([]byte(key))
		x.mu.RUnlock()
		if r == nil && !absent {
			x.visits.Add(1)
			v, err = row.ReadNewest(x.db, key)
		}
		switch {
		case err != nil:
			return kv.Item{}, err
		case v.Mod > rev:
			return row.ItemAt(x.db, key, v, rev)
		case !v.Live():
			if r == nil {
				x.read(key, &v, nil, rotations)
			}
			return kv.Item{}, kv.ErrNotFound
		}
		item := v.Item(key)
		x.visits.Add(1)
		if _, item.Value, err = x.layout.Load().ReadChange(x.db, v.Mod, []byte(key)); err == nil {
			x.read(key, &v, item.Value, rotations)
			return item, nil
		}
		// If the key has changed since v was read, that version may have been garbage-collected, so
		// try again.
		if now, err2 := x.Newest([]byte(key)); !errors.Is(err, row.ErrNoChange) || err2 != nil || now.Mod == v.Mod {
			return item, errors.Join(err, err2)
		}
	}
}
