package row

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/format0"
)

// The first byte of every Pebble key is its space. docs/internals/format.md describes the rows.
const (
	SpaceMeta      = 0x01          // individual rows: see StateKey and the keys below it
	SpaceResult    = 0x02          // session id + seq (8 bytes) -> result of that batch
	SpaceSession   = 0x03          // session id -> session
	SpaceLease     = 0x04          // lease id (8) -> lease
	SpaceHeld      = 0x05          // lease id (8) + user key: a key attached to the lease
	SpaceMember    = 0x06          // member id -> what is known about the member
	SpaceTime      = 0x07          // revision (8) -> a replicated time at which this was the newest revision
	SpaceDeleted   = 0x08          // revision (8) + user key: a key deleted at this revision
	SpaceSegment   = 0x09          // first revision (8) -> segment of the changes
	SpaceList      = 0x0a          // first revision of a segment (8) + revision (8) -> part of its list
	SpaceOldRules  = format0.Space // 0x0b: what the rules of format 0 need, for as long as they apply
	SpaceRemoved   = 0x0c          // member id -> when it was removed; from format 2 on
	SpaceTerm      = 0x0d          // term modulo a limit (2) -> how that term began; from format 3 on
	SpaceDiskLease = 0x0e          // lease id (8) -> a lease that a TTL has created, and its first key; from format 5 on
	SpaceDeadline  = 0x0f          // class + running time (8) + lease id (8) -> the size of that lease; from format 5 on
	SpaceKey       = 0x10          // user key -> its newest version, without the value
	SpaceChange    = 0x20          // revision (8) + user key -> version and value
	SpaceRun       = 0x30          // run id (8) + user key -> revision, version and value; from format 4 on
)

func metaKey(name string) []byte { return append([]byte{SpaceMeta}, name...) }

var (
	// StateKey is the key of the row that says how far the log has been applied.
	StateKey = metaKey("state")
	// ConfigKey is the key of the newest configuration.
	ConfigKey = metaKey("config")
	// IndexedKey is the key of the revision up to which the rows of the index have been written.
	IndexedKey = metaKey("indexed")
	// LayoutKey is the key of the Layout. It exists from format 4 on, once a change has been moved.
	LayoutKey = metaKey("layout")
	// MergeKey is the key of the row that says how far a merge of runs has come.
	MergeKey = metaKey("merge")
)

// SessionKey returns the key of a session's row.
func SessionKey(id command.SessionID) []byte { return append([]byte{SpaceSession}, id[:]...) }

// ResultKey returns the key of the result of a session's batch.
func ResultKey(id command.SessionID, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append([]byte{SpaceResult}, id[:]...), seq)
}

// MemberKey returns the key of a member's row.
func MemberKey(id string) []byte { return append([]byte{SpaceMember}, id...) }

// LeaseKey returns the key of a lease's row.
func LeaseKey(id kv.LeaseID) []byte { return NumberKey(SpaceLease, uint64(id)) }

// NumberKey returns the key of a row that is identified by a number. It is also the lower bound for
// all keys that start with that number.
func NumberKey(space byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 32), space), n)
}

// NumberKeyLen is the length of a key that NumberKey returns.
const NumberKeyLen = 1 + 8

// HeldKey returns the key of the row that attaches a user key to a lease.
func HeldKey(id kv.LeaseID, key string) []byte {
	return append(NumberKey(SpaceHeld, uint64(id)), key...)
}

// DeletedKey returns the key of the row that lists a user key as deleted at revision rev.
func DeletedKey(rev uint64, key string) []byte { return append(NumberKey(SpaceDeleted, rev), key...) }

// AppendUserKey appends the key of the row that contains the newest version of key.
func AppendUserKey[K []byte | string](dst []byte, key K) []byte {
	return append(append(dst, SpaceKey), key...)
}

// AppendChangeKey appends the key of the row that contains the change to key at revision rev.
func AppendChangeKey[K []byte | string](dst []byte, rev uint64, key K) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, SpaceChange), rev), key...)
}

// SplitNumberKey returns the number and the rest of k, which aliases k.
func SplitNumberKey(k []byte) (n uint64, rest []byte, err error) {
	if len(k) < NumberKeyLen {
		return 0, nil, fmt.Errorf("%w: key %x is too short", kv.ErrCorrupt, k)
	}
	return binary.BigEndian.Uint64(k[1:]), k[NumberKeyLen:], nil
}

// SpaceBounds returns the bounds of all keys in a space.
func SpaceBounds(space byte) (lower, upper []byte) { return []byte{space}, []byte{space + 1} }
