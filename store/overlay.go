package store

import "slices"

// change is a change to a key, either in the open batch or being published.
type change struct {
	key string
	version
	value []byte
	held  uint64 // lease that the key was attached to before the change
	ttl   uint64 // if not 0, the key's own lease is created or renewed with this TTL
	older int    // 1 + position of the previous change to the same key; 0 if there is none
}

// overlay contains the changes in the open Pebble batch. An indexed Pebble batch would be more
// expensive, because it inserts every write into a skip list.
type overlay struct {
	changes []change
	byKey   map[string]int // newest change to each key
	sorted  []string       // the keys of byKey in order, except for added; nil until inRange needs them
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
			delete(o.byKey, o.changes[i].key)
		}
	}
	clear(o.changes)
	o.changes = o.changes[:0]
	o.sorted, o.added, o.deleted = nil, nil, 0
}

func (o *overlay) add(c change) {
	if o.byKey == nil {
		o.byKey = make(map[string]int)
	}
	if i, ok := o.byKey[c.key]; ok {
		c.older = i + 1
	} else if o.sorted != nil {
		o.added = append(o.added, c.key)
	}
	if !c.live() {
		o.deleted++
	}
	o.byKey[c.key] = len(o.changes)
	o.changes = append(o.changes, c)
}

// cut undoes all changes except for the first mark ones.
func (o *overlay) cut(mark int) {
	for i := len(o.changes) - 1; i >= mark; i-- {
		if c := &o.changes[i]; c.older > 0 {
			o.byKey[c.key] = c.older - 1
		} else {
			delete(o.byKey, c.key)
		}
	}
	if mark < len(o.changes) {
		o.sorted, o.added = nil, nil
	}
	clear(o.changes[mark:])
	o.changes = o.changes[:mark]
}

// get returns the newest change to key, or nil if there is none.
func (o *overlay) get(key []byte) *change {
	if i, ok := o.byKey[string(key)]; ok {
		return &o.changes[i]
	}
	return nil
}

// sort brings sorted up to date. It moves each key at most once, however many have been added.
func (o *overlay) sort() {
	if o.sorted == nil {
		for i := range o.changes { // byKey may be much larger; see reset
			if c := &o.changes[i]; c.older == 0 {
				o.sorted = append(o.sorted, c.key)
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

// inRange returns the newest change to each key in the range, sorted by key. The changes are valid
// until the next call to add.
func (o *overlay) inRange(from, to []byte, open bool) []*change {
	o.sort()
	at, _ := slices.BinarySearch(o.sorted, string(from))
	var out []*change
	for _, key := range o.sorted[at:] {
		if !open && key >= string(to) {
			break
		}
		out = append(out, &o.changes[o.byKey[key]])
	}
	return out
}

// versions returns the newest version of each changed key in the range, sorted by key.
func (o *overlay) versions(from, to []byte, open bool) []keyVersion {
	changes := o.inRange(from, to, open)
	out := make([]keyVersion, len(changes))
	for i, c := range changes {
		out[i] = keyVersion{[]byte(c.key), c.version}
	}
	return out
}
