package row

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// Version is the state of a key after a change, without its value.
type Version struct {
	Mod    uint64 // revision of the change; 0 if the key never existed or its history has been removed
	Sub    uint64 // position of the change within its revision
	Create uint64 // the item's CreateRevision; 0 if the change deleted the key
	Number uint64 // the item's Version; 0 if the change deleted the key
	Lease  uint64 // 0 if none
	Prev   uint64 // revision of the key's previous change; 0 if there is none

	// Marks are earlier changes to the key, newest first. They let a reader of an old revision skip
	// many changes in a single step. Each change is the root of a complete binary tree, which
	// consists of that change and the changes right before it. Height is the height of that tree,
	// and the first mark is the newest change before the tree. A key with n changes has at most
	// log2(n) marks, and any of its changes can be reached in log2(n) steps. (These are the
	// skew-binary lists from Okasaki's "Purely Functional Data Structures", section 9.3.)
	Height uint8
	Marks  []Mark
}

// Mark refers to an earlier change to a key. See Version.Marks.
type Mark struct {
	Rev    uint64
	Height uint8
}

// Live reports whether the key exists after the change.
func (v *Version) Live() bool { return v.Create != 0 }

// First reports whether v created the key.
func (v *Version) First() bool { return v.Number == 1 }

// Next returns the version that follows v after a change at revision rev. It drops marks at or
// below the compacted revision, because no reader needs them.
func (v *Version) Next(rev, compacted uint64) Version {
	n := Version{Mod: rev, Prev: v.Mod, Height: 1}
	switch {
	case v.Mod == 0:
		return n
	case len(v.Marks) > 0 && v.Marks[0].Height == v.Height:
		n.Height, n.Marks = v.Height+1, v.Marks[1:]
	default:
		n.Marks = append(append(make([]Mark, 0, 1+len(v.Marks)), Mark{v.Mod, v.Height}), v.Marks...)
	}
	for len(n.Marks) > 0 && n.Marks[len(n.Marks)-1].Rev <= compacted {
		n.Marks = n.Marks[:len(n.Marks)-1]
	}
	return n
}

// Put completes n, a version returned by Next, for a put.
func (v *Version) Put(n Version, lease uint64) Version {
	n.Create = n.Mod
	n.Number = 1
	n.Lease = lease
	if v.Live() {
		n.Create, n.Number = v.Create, v.Number+1
	}
	return n
}

// Before returns the revision of the next change to read on the way back from v to revision rev.
// This is the oldest mark after rev, or v's previous change if there is no such mark.
func (v *Version) Before(rev uint64) uint64 {
	to := v.Prev
	for _, m := range v.Marks {
		if m.Rev <= rev {
			break
		}
		to = m.Rev
	}
	return to
}

const (
	// VersionDeleted and the following flags are in the first byte of an encoded version.
	VersionDeleted = 1 << iota
	VersionSub
	VersionLease

	// VersionFlags contains all known flags.
	VersionFlags = VersionDeleted | VersionSub | VersionLease
)

// Append appends the version, without mod:
//
//	flags | uvarint mod - prev, 0: none | [uvarint sub] | [uvarint mod - create | uvarint number] |
//	[uvarint lease] | height | number of marks | { uvarint distance to the mark | its height }
func (v *Version) Append(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, 0)
	before := uint64(0)
	if v.Prev != 0 {
		before = v.Mod - v.Prev
	}
	dst = binary.AppendUvarint(dst, before)
	if v.Sub != 0 {
		dst[at] |= VersionSub
		dst = binary.AppendUvarint(dst, v.Sub)
	}
	if v.Live() {
		dst = binary.AppendUvarint(dst, v.Mod-v.Create)
		dst = binary.AppendUvarint(dst, v.Number)
	} else {
		dst[at] |= VersionDeleted
	}
	if v.Lease != 0 {
		dst[at] |= VersionLease
		dst = binary.AppendUvarint(dst, v.Lease)
	}
	dst = append(dst, v.Height, byte(len(v.Marks)))
	from := v.Mod
	for _, m := range v.Marks {
		dst = append(binary.AppendUvarint(dst, from-m.Rev), m.Height)
		from = m.Rev
	}
	return dst
}

// DecodeVersion decodes the version at revision mod from the beginning of b, and returns the rest
// of b.
func DecodeVersion(b []byte, mod uint64) (v Version, rest []byte, err error) {
	if len(b) < 4 {
		return v, nil, fmt.Errorf("%w: key version is %d bytes long, want at least 4", kv.ErrCorrupt, len(b))
	}
	if b[0]&^VersionFlags != 0 {
		return v, nil, fmt.Errorf("%w: unknown version flags %#x", kv.ErrFormatTooNew, b[0])
	}
	r := Reader{Rest: b}
	v = r.Head(mod)
	if n := int(r.Byte()); n <= len(r.Rest) && n > 0 {
		v.Marks = make([]Mark, n)
		from := mod
		for i := range v.Marks {
			from -= r.Uvarint()
			v.Marks[i] = Mark{from, r.Byte()}
		}
	} else if n > 0 {
		r.Short = true
	}
	switch {
	case r.Short:
		return Version{}, nil, fmt.Errorf("%w: key version is truncated", kv.ErrCorrupt)
	case v.Prev >= mod && v.Prev != 0, v.Create > mod, b[0]&VersionDeleted == 0 && (v.Create == 0 || v.Number == 0):
		return Version{}, nil, fmt.Errorf("%w: inconsistent version at revision %d: previous revision %d, create revision %d, version number %d", kv.ErrCorrupt, mod, v.Prev, v.Create, v.Number)
	}
	return v, r.Rest, nil
}

// Head reads a version up to its marks.
func (r *Reader) Head(mod uint64) Version {
	v := Version{Mod: mod}
	flags := r.Byte()
	if before := r.Uvarint(); before != 0 {
		v.Prev = mod - before
	}
	if flags&VersionSub != 0 {
		v.Sub = r.Uvarint()
	}
	if flags&VersionDeleted == 0 {
		v.Create, v.Number = mod-r.Uvarint(), r.Uvarint()
	}
	if flags&VersionLease != 0 {
		v.Lease = r.Uvarint()
	}
	v.Height = r.Byte()
	return v
}

// DecodeNewest decodes a row in SpaceKey.
func DecodeNewest(b []byte) (Version, error) {
	mod, n := binary.Uvarint(b)
	if n <= 0 || mod == 0 {
		return Version{}, fmt.Errorf("%w: key row has no revision", kv.ErrCorrupt)
	}
	v, rest, err := DecodeVersion(b[n:], mod)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%w: key row has %d trailing bytes", kv.ErrCorrupt, len(rest))
	}
	return v, err
}

// Item returns v without its value.
func (v *Version) Item(key string) kv.Item {
	return kv.Item{Key: key, CreateRevision: kv.Revision(v.Create), ModRevision: kv.Revision(v.Mod), Version: int64(v.Number), Lease: kv.LeaseID(v.Lease)}
}
