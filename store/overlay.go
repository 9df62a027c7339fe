package store

import (
	"iter"
	"slices"

	"github.com/replkv/replkv/store/internal/row"
)

// overlay contains the changes in the open Pebble batch. An indexed Pebble batch would be more
// expensive, because it inserts every write into a skip list.
type overlay struct {
	changes []row.Change
	byKey   map[string]int // newest change to each key
	sorted  []string       // the keys of byKey in order, except for added; nil until keysIn needs them
	added   []string       // the keys that are new since sorted was brought up to date
	deleted int            // how many deletions have been added
}

// maxKeptChanges is the largest overlay whose memory is kept for the next batch. Only a single large operation
// exceeds it.
const maxKeptChanges = 4 * maxApplyRows

func (o *overlay) reset() {
	if cap(o.changes) > maxKeptChanges {
		*o = overlay{}
	}
	if 64*len(o.changes) >= cap(o.changes) {
		clear(o.byKey)
	} else { // the time to clear a map follows the most keys that it has ever had
		for i := range o.changes {
			delete(o.byKey, o.changes[i].Key)
		}
	}
	clear(o.changes)
	o.changes = o.changes[:0]
	o.sorted, o.added, o.deleted = nil, nil, 0
}

func (o *overlay) add(c row.Change) {
	if o.byKey == nil {
		o.byKey = make(map[string]int)
	}
	if i, ok := o.byKey[c.Key]; ok {
		c.Older = i + 1
	} else if o.sorted != nil {
		o.added = append(o.added, c.Key)
	}
	if !c.Live() {
		o.deleted++
	}
	o.byKey[c.Key] = len(o.changes)
	o.changes = append(o.changes, c)
}

// cut undoes all changes except for the first mark ones.
func (o *overlay) cut(mark int) {
	for i := len(o.changes) - 1; i >= mark; i-- {
		if c := &o.changes[i]; c.Older > 0 {
			o.byKey[c.Key] = c.Older - 1
		} else {
			delete(o.byKey, c.Key)
		}
	}
	if mark < len(o.changes) {
		o.sorted, o.added = nil, nil
	}
	clear(o.changes[mark:])
	o.changes = o.changes[:mark]
}

// get returns the newest change to key, or nil if there is none.
func (o *overlay) get(key []byte) *row.Change {
	if i, ok := o.byKey[string(key)]; ok {
		return &o.changes[i]
	}
	return nil
}

// sort brings sorted up to date. It moves each key at most once, however many have been added.
func (o *overlay) sort() {
	if o.sorted == nil {
		for i := range o.changes { // byKey may be much larger; see reset
			if c := &o.changes[i]; c.Older == 0 {
				o.sorted = append(o.sorted, c.Key)
			}
		}
		slices.Sort(o.sorted)
	}
	slices.Sort(o.added)
	end := len(o.sorted) // the keys from here on are in their places
	o.sorted = append(o.sorted, o.added...)
	for i, key := range slices.Backward(o.added) {
		at, _ := slices.BinarySearch(o.sorted[:end], key)
		copy(o.sorted[at+i+1:], o.sorted[at:end])
		o.sorted[at+i], end = key, at
	}
	o.added = o.added[:0]
}

// keysIn returns the changed keys in the range, in order. They are valid until the next call to add.
func (o *overlay) keysIn(from, to []byte, open bool) []string {
	o.sort()
	at, _ := slices.BinarySearch(o.sorted, string(from))
	keys := o.sorted[at:]
	if !open {
		end, _ := slices.BinarySearch(keys, string(to))
		keys = keys[:end]
	}
	return keys
}

// inRange returns the newest change to each key in the range, sorted by key. The changes are valid
// until the next call to add.
func (o *overlay) inRange(from, to []byte, open bool) []*row.Change {
	var out []*row.Change
	for _, key := range o.keysIn(from, to, open) {
		out = append(out, &o.changes[o.byKey[key]])
	}
	return out
}

// merge adds the newest versions of keys, which keysIn has returned, to the versions of a walk. It ends if the walk
// has stored an error in err. It looks up only the keys that it yields, because no limit counts the others.
func (o *overlay) merge(walk iter.Seq2[[]byte, *row.Version], keys []string, reverse bool, err *error) iter.Seq2[[]byte, *row.Version] {
	if len(keys) == 0 {
		return walk
	}
	return func(yield func([]byte, *row.Version) bool) {
		at, step := 0, 1
		if reverse {
			at, step = len(keys)-1, -1
		}
		version := func() *row.Version { return &o.changes[o.byKey[keys[at]]].Version }
		for key, v := range walk {
			for ; at >= 0 && at < len(keys); at += step {
				if keys[at] == string(key) {
					v = version()
				} else if (keys[at] > string(key)) != reverse {
					break
				} else if !yield([]byte(keys[at]), version()) {
					return
				}
			}
			if !yield(key, v) {
				return
			}
		}
		for ; *err == nil && at >= 0 && at < len(keys) && yield([]byte(keys[at]), version()); at += step {
		}
	}
}
