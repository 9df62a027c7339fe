package store

import (
	"bytes"
	"errors"
	"iter"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// This file contains the functions that apply uses to read data. They look for changes in the open
// batch (the overlay) first, and then in committed data. Read-only transactions may also find
// later changes, and go back from them to their own revision.

// newest returns the newest version of key.
func (a *applier) newest(key []byte) (row.Version, error) {
	if c := a.over.get(key); c != nil {
		return c.Version, nil
	}
	a.looked()
	v, err := a.src.Newest(key)
	if err == nil {
		v, _, err = row.VersionAt(a.db, key, v, uint64(a.st.Revision))
	}
	return v, err
}

// value returns the value of v, which must be the newest version of key. It returns errNoSpace if the
// batch has read too much, so an operation must call it before it changes anything.
func (a *applier) value(key []byte, v *row.Version) ([]byte, error) {
	if err := a.mayRead(); err != nil {
		return nil, err
	}
	value, err := a.findValue(key, v)
	a.hasRead(len(value))
	return value, err
}

func (a *applier) findValue(key []byte, v *row.Version) ([]byte, error) {
	if c := a.over.get(key); c != nil && c.Mod == v.Mod {
		return row.Clone(c.Value), nil
	}
	if value := a.src.Value(key, v.Mod); value != nil {
		return value, nil
	}
	_, value, err := a.src.Layout().ReadChange(a.db, v.Mod, key)
	return value, err
}

// item returns v, the newest version of key, as an item that the caller owns.
func (a *applier) item(key []byte, v *row.Version, keysOnly bool) (kv.Item, error) {
	item := v.Item(string(key))
	if keysOnly {
		return item, nil
	}
	var err error
	item.Value, err = a.value(key, v)
	return item, err
}

// appendPrev adds v, the newest version of key, to the previous items of res.
func (a *applier) appendPrev(res *command.OpResult, key []byte, v *row.Version) error {
	value, err := a.value(key, v)
	res.Prev = append(res.Prev, command.PrevItem{Key: bytes.Clone(key), Value: value, Create: v.Create, Mod: v.Mod, Version: v.Number, Lease: v.Lease})
	return err
}

// errTooManyDead means that an operation's range contains more than limits.deadKeys deleted keys.
// Only formats 0 and 1 have this limit.
var errTooManyDead = errors.New("too many deleted keys in the range")

// skipsDeleted reports whether ranges follow the rules of format 2: keys that earlier entries have
// deleted count towards no limit, and a range can be read backwards.
func (a *applier) skipsDeleted() bool { return a.st.Format() >= command.Format2 && !a.st.oldRules }

// liveKeys returns the live keys in the range, in order, with their versions. They are valid only
// until the next one. If an error occurs, liveKeys stores it in err and ends. The error is errNoSpace
// once the batch has looked at too many keys, or has read too much.
//
// Deleted keys count towards that limit if this entry has deleted them, or in format 1 until their
// deletion has been compacted. Counting any others would lead to different results, because members
// differ in which of them they visit.
func (a *applier) liveKeys(from, to []byte, open, reverse bool, err *error) iter.Seq2[[]byte, *row.Version] {
	return func(yield func([]byte, *row.Version) bool) {
		c := index.Course{Span: row.SpanOf(string(from), string(to), open), Reverse: reverse, After: uint64(a.st.Compacted), Stepped: a.looked}
		if c.Empty() {
			return
		}
		if *err = a.mayRead(); *err != nil {
			return
		}
		a.looked()
		if a.skipsDeleted() {
			c.After = uint64(a.entered)
		}
		dead := uint64(0)
		for key, v := range a.over.merge(a.src.Versions(c, err), a.over.keysIn(from, to, open), reverse, err) {
			if a.batch == nil && v.Mod > uint64(a.st.Revision) {
				var old row.Version // v belongs to the walk
				if old, _, *err = row.VersionAt(a.db, key, *v, uint64(a.st.Revision)); *err != nil {
					return
				}
				v = &old
			}
			if !v.Live() && v.Mod <= c.After {
				continue
			}
			if !v.Live() && !a.skipsDeleted() {
				if dead++; dead > a.limits.deadKeys {
					*err = errTooManyDead
					return
				}
			}
			if a.st.oldRules && v.Live() {
				if a.ranged++; a.ranged > format0.MaxEntryKeys {
					*err = errTooManyDead // it has the same effect: the operation is too large
					return
				}
			}
			a.hasRead(len(key) + keyCost)
			if *err = a.looksAt(1); *err != nil || v.Live() && !yield(key, v) {
				return
			}
		}
	}
}
