package store

import (
	"bytes"
	"errors"
	"iter"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/format0"
	"github.com/replkv/replkv/kv"
)

// This file contains the functions that apply uses to read data. They look for changes in the open
// batch (the overlay) first, and then in committed data. Read-only transactions see a snapshot.

// newest returns the newest version of key.
func (a *applier) newest(key []byte) (version, error) {
	if c := a.over.get(key); c != nil {
		return c.version, nil
	}
	a.looked()
	if a.index != nil {
		return a.index.newest(key)
	}
	v, err := newestRow(a.db, key)
	if err == nil {
		v, _, err = versionAt(a.db, key, v, uint64(a.st.Revision))
	}
	return v, err
}

// value returns the value of v, which must be the newest version of key.
func (a *applier) value(key []byte, v *version) ([]byte, error) {
	if c := a.over.get(key); c != nil && c.mod == v.mod {
		return clone(c.value), nil
	}
	if a.index != nil {
		if value := a.index.value(key, v.mod); value != nil {
			return value, nil
		}
	}
	_, value, err := changeRow(a.db, v.mod, key)
	return value, err
}

// item returns v, the newest version of key, as an item that the caller owns.
func (a *applier) item(key []byte, v *version, keysOnly bool) (kv.Item, error) {
	item := v.item(string(key))
	if keysOnly {
		return item, nil
	}
	var err error
	item.Value, err = a.value(key, v)
	return item, err
}

// item returns v without its value.
func (v *version) item(key string) kv.Item {
	return kv.Item{Key: key, CreateRevision: kv.Revision(v.create), ModRevision: kv.Revision(v.mod), Version: int64(v.number), Lease: kv.LeaseID(v.lease)}
}

// appendPrev adds v, the newest version of key, to the previous items of res.
func (a *applier) appendPrev(res *command.OpResult, key []byte, v *version) error {
	value, err := a.value(key, v)
	res.Prev = append(res.Prev, command.PrevItem{Key: bytes.Clone(key), Value: value, Create: v.create, Mod: v.mod, Version: v.number, Lease: v.lease})
	return err
}

// errTooManyDead means that an operation's range contains more than limits.deadKeys deleted keys.
var errTooManyDead = errors.New("too many deleted keys in the range")

// liveKeys returns the live keys in the range, in order, with their versions. They are valid only
// until the next one. If an error occurs, liveKeys stores it in err and ends. The error is errNoRoom
// once the batch has looked at too many keys.
//
// Deleted keys count towards that limit only until their deletion has been compacted. After that,
// members remove them at different times, so counting them would lead to different results.
func (a *applier) liveKeys(from, to []byte, open bool, err *error) iter.Seq2[[]byte, *version] {
	return func(yield func([]byte, *version) bool) {
		if !open && string(from) >= string(to) {
			return
		}
		a.looked()
		if a.index != nil {
			a.s.scanned.Store(true)
			if *err = a.index.write(); *err != nil {
				return
			}
		}
		dead := uint64(0)
		look := func(key []byte, v *version) (more bool) {
			if !v.live() {
				if v.mod <= uint64(a.st.Compacted) {
					return true
				}
				if dead++; dead > a.limits.deadKeys {
					*err = errTooManyDead
					return false
				}
			}
			if a.st.oldRules && v.live() {
				if a.ranged++; a.ranged > format0.MaxEntryKeys {
					*err = errTooManyDead // it has the same effect: the operation is too large
					return false
				}
			}
			if *err = a.looksAt(1); *err != nil {
				return false
			}
			return !v.live() || yield(key, v)
		}
		over := a.over.inRange(from, to, open)
		lower, upper := rangeBounds(string(from), string(to), open)
		for k, b := range rows(a.db, lower, upper, err) {
			a.looked()
			key := k[1:]
			for len(over) > 0 && over[0].key < string(key) {
				c := over[0]
				over = over[1:]
				if !look([]byte(c.key), &c.version) {
					return
				}
			}
			var v version
			if len(over) > 0 && over[0].key == string(key) {
				v, over = over[0].version, over[1:]
			} else if v, *err = decodeNewest(b); *err == nil {
				v, _, *err = versionAt(a.db, key, v, uint64(a.st.Revision))
			}
			if *err != nil || v.mod != 0 && !look(key, &v) {
				return
			}
		}
		for i := 0; i < len(over) && *err == nil && look([]byte(over[i].key), &over[i].version); i++ {
		}
	}
}
