package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
)

// version is the state of a key after a change, without its value.
type version struct {
	mod    uint64 // revision of the change; 0 if the key never existed or its history has been removed
	sub    uint64 // position of the change within its revision
	create uint64 // the item's CreateRevision; 0 if the change deleted the key
	number uint64 // the item's Version; 0 if the change deleted the key
	lease  uint64 // 0 if none
	prev   uint64 // revision of the key's previous change; 0 if there is none

	// marks are earlier changes to the key, newest first. They let a reader of an old revision skip
	// many changes in a single step. Each change is the root of a complete binary tree, which consists
	// of that change and the changes right before it. height is the height of that tree, and the first
	// mark is the newest change before the tree. A key with n changes has at most log2(n) marks, and
	// any of its changes can be reached in log2(n) steps. (These are the skew-binary lists from
	// Okasaki's "Purely Functional Data Structures", section 9.3.)
	height uint8
	marks  []mark
}

type mark struct {
	rev    uint64
	height uint8
}

func (v *version) live() bool { return v.create != 0 }

// first reports whether v created the key.
func (v *version) first() bool { return v.number == 1 }

// next returns the version that follows v after a change at revision rev. It drops marks at or
// below the compacted revision, because no reader needs them.
func (v *version) next(rev, compacted uint64) version {
	n := version{mod: rev, prev: v.mod, height: 1}
	switch {
	case v.mod == 0:
		return n
	case len(v.marks) > 0 && v.marks[0].height == v.height:
		n.height, n.marks = v.height+1, v.marks[1:]
	default:
		n.marks = append(append(make([]mark, 0, 1+len(v.marks)), mark{v.mod, v.height}), v.marks...)
	}
	for len(n.marks) > 0 && n.marks[len(n.marks)-1].rev <= compacted {
		n.marks = n.marks[:len(n.marks)-1]
	}
	return n
}

// put completes n, a version returned by next, for a put.
func (v *version) put(n version, lease uint64) version {
	n.create, n.number, n.lease = n.mod, 1, lease
	if v.live() {
		n.create, n.number = v.create, v.number+1
	}
	return n
}

// before returns the revision of the next change to read on the way back from v to revision rev.
// This is the oldest mark after rev, or v's previous change if there is no such mark.
func (v *version) before(rev uint64) uint64 {
	to := v.prev
	for _, m := range v.marks {
		if m.rev <= rev {
			break
		}
		to = m.rev
	}
	return to
}

const (
	versionDeleted = 1 << iota
	versionSub
	versionLease

	versionFlags = versionDeleted | versionSub | versionLease
)

// append appends the version, without mod:
//
//	flags | uvarint mod - prev, 0: none | [uvarint sub] | [uvarint mod - create | uvarint number] |
//	[uvarint lease] | height | number of marks | { uvarint distance to the mark | its height }
func (v *version) append(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, 0)
	before := uint64(0)
	if v.prev != 0 {
		before = v.mod - v.prev
	}
	dst = binary.AppendUvarint(dst, before)
	if v.sub != 0 {
		dst[at] |= versionSub
		dst = binary.AppendUvarint(dst, v.sub)
	}
	if v.live() {
		dst = binary.AppendUvarint(dst, v.mod-v.create)
		dst = binary.AppendUvarint(dst, v.number)
	} else {
		dst[at] |= versionDeleted
	}
	if v.lease != 0 {
		dst[at] |= versionLease
		dst = binary.AppendUvarint(dst, v.lease)
	}
	dst = append(dst, v.height, byte(len(v.marks)))
	from := v.mod
	for _, m := range v.marks {
		dst = append(binary.AppendUvarint(dst, from-m.rev), m.height)
		from = m.rev
	}
	return dst
}

// decodeVersion decodes the version at revision mod from the beginning of b, and returns the rest
// of b.
func decodeVersion(b []byte, mod uint64) (v version, rest []byte, err error) {
	if len(b) < 4 {
		return v, nil, fmt.Errorf("%w: key version is %d bytes long, want at least 4", kv.ErrCorrupt, len(b))
	}
	if b[0]&^versionFlags != 0 {
		return v, nil, fmt.Errorf("%w: unknown version flags %#x", kv.ErrFormatTooNew, b[0])
	}
	r := reader{b: b}
	v = r.head(mod)
	if n := int(r.byte()); n <= len(r.b) && n > 0 {
		v.marks = make([]mark, n)
		from := mod
		for i := range v.marks {
			from -= r.uvarint()
			v.marks[i] = mark{from, r.byte()}
		}
	} else if n > 0 {
		r.short = true
	}
	switch {
	case r.short:
		return version{}, nil, fmt.Errorf("%w: key version is truncated", kv.ErrCorrupt)
	case v.prev >= mod && v.prev != 0, v.create > mod, b[0]&versionDeleted == 0 && (v.create == 0 || v.number == 0):
		return version{}, nil, fmt.Errorf("%w: inconsistent version at revision %d: previous revision %d, create revision %d, version number %d", kv.ErrCorrupt, mod, v.prev, v.create, v.number)
	}
	return v, r.b, nil
}

// head reads a version up to its marks.
func (r *reader) head(mod uint64) version {
	v := version{mod: mod}
	flags := r.byte()
	if before := r.uvarint(); before != 0 {
		v.prev = mod - before
	}
	if flags&versionSub != 0 {
		v.sub = r.uvarint()
	}
	if flags&versionDeleted == 0 {
		v.create, v.number = mod-r.uvarint(), r.uvarint()
	}
	if flags&versionLease != 0 {
		v.lease = r.uvarint()
	}
	v.height = r.byte()
	return v
}

// newestRow reads key's row in spaceKey. If there is no row, v.mod is 0.
func newestRow[K []byte | string](r pebble.Reader, key K) (v version, err error) {
	var buf [128]byte
	b, closer, err := r.Get(appendUserKey(buf[:0], key))
	if errors.Is(err, pebble.ErrNotFound) {
		return v, nil
	}
	if err != nil {
		return v, fmt.Errorf("state: %w", asCorrupt(err))
	}
	defer closer.Close()
	return decodeNewest(b)
}

// decodeNewest decodes a row in spaceKey.
func decodeNewest(b []byte) (version, error) {
	mod, n := binary.Uvarint(b)
	if n <= 0 || mod == 0 {
		return version{}, fmt.Errorf("%w: key row has no revision", kv.ErrCorrupt)
	}
	v, rest, err := decodeVersion(b[n:], mod)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%w: key row has %d trailing bytes", kv.ErrCorrupt, len(rest))
	}
	return v, err
}

// errNoChange means that a change does not exist, usually because it has been removed.
var errNoChange = fmt.Errorf("%w: a change listed in the index is missing", kv.ErrCorrupt)

// changeRow reads the change to key at revision rev. The caller owns the value.
func changeRow[K []byte | string](r pebble.Reader, rev uint64, key K) (v version, value []byte, err error) {
	defer unpanic(&err)
	var buf [128]byte
	b, closer, err := r.Get(appendChangeKey(buf[:0], rev, key))
	if errors.Is(err, pebble.ErrNotFound) {
		return v, nil, fmt.Errorf("state: %q at revision %d: %w", key, rev, errNoChange)
	}
	if err != nil {
		return v, nil, fmt.Errorf("state: %w", asCorrupt(err))
	}
	v, value, err = decodeVersion(b, rev)
	value = clone(value)
	// If the value cannot be read, Get returns an empty value and Close returns the error.
	if cerr := closer.Close(); cerr != nil {
		err = fmt.Errorf("state: %w", asCorrupt(cerr))
	}
	return v, value, err
}

// versionAt returns the version of key at revision rev. v must be the newest version of key, or any
// version after rev. The returned value is nil unless versionAt had to read the version's row.
func versionAt[K []byte | string](r pebble.Reader, key K, v version, rev uint64) (_ version, value []byte, err error) {
	for v.mod > rev {
		to := v.before(rev)
		if to == 0 || to <= rev && v.first() {
			return version{mod: to}, nil, nil // the key did not exist, or had been deleted
		}
		if v, value, err = changeRow(r, to, key); err != nil {
			return v, nil, err
		}
	}
	return v, value, nil
}
