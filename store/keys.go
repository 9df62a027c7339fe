package store

import (
	"encoding/binary"
	"fmt"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/format0"
	"github.com/replkv/replkv/kv"
)

// The first byte of every Pebble key is its space. docs/internals/format.md describes the rows.
const (
	spaceMeta     = 0x01          // individual rows: see stateKey, configKey and indexedKey
	spaceResult   = 0x02          // session id + seq (8 bytes) -> result of that batch
	spaceSession  = 0x03          // session id -> session
	spaceLease    = 0x04          // lease id (8) -> lease
	spaceHeld     = 0x05          // lease id (8) + user key: a key attached to the lease
	spaceMember   = 0x06          // member id -> what is known about the member
	spaceTime     = 0x07          // revision (8) -> a replicated time at which this was the newest revision
	spaceDeleted  = 0x08          // revision (8) + user key: a key deleted at this revision
	spaceSegment  = 0x09          // first revision (8) -> segment of the changes
	spaceList     = 0x0a          // first revision of a segment (8) + revision (8) -> part of its list
	spaceOldRules = format0.Space // 0x0b: what the rules of format 0 need, for as long as they apply
	spaceRemoved  = 0x0c          // member id -> when it was removed; from format 2 on
	spaceKey      = 0x10          // user key -> its newest version, without the value
	spaceChange   = 0x20          // revision (8) + user key -> version and value
)

func metaKey(name string) []byte { return append([]byte{spaceMeta}, name...) }

var (
	stateKey   = metaKey("state")
	configKey  = metaKey("config")
	indexedKey = metaKey("indexed")
)

func sessionKey(id command.SessionID) []byte { return append([]byte{spaceSession}, id[:]...) }

func resultKey(id command.SessionID, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append([]byte{spaceResult}, id[:]...), seq)
}

func memberKey(id string) []byte { return append([]byte{spaceMember}, id...) }

func leaseKey(id kv.LeaseID) []byte { return numberKey(spaceLease, uint64(id)) }

// numberKey returns the key of a row that is identified by a number. It is also the lower bound for
// all keys that start with that number.
func numberKey(space byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 32), space), n)
}

const numberKeyLen = 1 + 8

func heldKey(id kv.LeaseID, key string) []byte {
	return append(numberKey(spaceHeld, uint64(id)), key...)
}

func deletedKey(rev uint64, key string) []byte { return append(numberKey(spaceDeleted, rev), key...) }

// appendUserKey appends the key of the row that contains the newest version of key.
func appendUserKey[K []byte | string](dst []byte, key K) []byte {
	return append(append(dst, spaceKey), key...)
}

// appendChangeKey appends the key of the row that contains the change to key at revision rev.
func appendChangeKey[K []byte | string](dst []byte, rev uint64, key K) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, spaceChange), rev), key...)
}

// splitNumberKey returns the number and the rest of k, which aliases k.
func splitNumberKey(k []byte) (n uint64, rest []byte, err error) {
	if len(k) < numberKeyLen {
		return 0, nil, fmt.Errorf("%w: key %x is too short", kv.ErrCorrupt, k)
	}
	return binary.BigEndian.Uint64(k[1:]), k[numberKeyLen:], nil
}

// spaceBounds returns the bounds of all keys in a space.
func spaceBounds(space byte) (lower, upper []byte) { return []byte{space}, []byte{space + 1} }

// reader reads the fields of a row from b.
type reader struct {
	b     []byte
	short bool // b ended before all fields had been read
}

func (r *reader) uvarint() uint64 {
	u, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.b, r.short = nil, true
		return 0
	}
	r.b = r.b[n:]
	return u
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.short = true
		return 0
	}
	c := r.b[0]
	r.b = r.b[1:]
	return c
}

// bytes reads a length and as many bytes, which alias b.
func (r *reader) bytes() []byte {
	n := r.uvarint()
	if n > uint64(len(r.b)) {
		r.b, r.short = nil, true
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

// decodeRow decodes a row that begins with its version and n numbers, and returns the numbers and
// the rest of the row.
func decodeRow(what string, b []byte, version byte, n int) (numbers []uint64, rest []byte, err error) {
	r := reader{b: b}
	if v := r.byte(); v != version && !r.short {
		return nil, nil, fmt.Errorf("%w: %s row has unknown version %d", kv.ErrFormatTooNew, what, v)
	}
	numbers = make([]uint64, n)
	for i := range numbers {
		numbers[i] = r.uvarint()
	}
	if r.short {
		return nil, nil, fmt.Errorf("%w: %s row is truncated", kv.ErrCorrupt, what)
	}
	return numbers, r.b, nil
}
