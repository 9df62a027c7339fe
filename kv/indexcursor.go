package kv

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"hash/maphash"
	"sync/atomic"
)

// This file encrypts the cursors of IndexedTable.Page. Their key is in the table's list of indexes.

const cursorKeyBytes = 32

// cursorKeys has the key that each table's latest page has used, by the hash of the table's place.
// With that key, a client can open a cursor and scan the rows before it has read the list, which
// saves two requests. An entry is only a guess: it may be outdated, or belong to another table or store.
var cursorKeys [1024]atomic.Pointer[cursorKey]

// cursorKey is never changed.
type cursorKey struct {
	raw []byte
	box cipher.AEAD
}

// indexCursors seals and opens the cursors of an index, for a page in one direction.
type indexCursors struct {
	index   string
	reverse bool
	cache   *atomic.Pointer[cursorKey]
	key     *cursorKey // from the cache until useKey is called; may be nil until then
}

func (t IndexedTable[T]) newIndexCursors(index string, reverse bool) *indexCursors {
	_, prefix := unwrap(t.Store)
	cache := &cursorKeys[maphash.String(listSeed, prefix+t.listKey())%uint64(len(cursorKeys))]
	return &indexCursors{
		index:   index,
		reverse: reverse,
		cache:   cache,
		key:     cache.Load(),
	}
}

// useKey makes c and the table's later pages use this key. It reports whether c has had another one, or none.
func (c *indexCursors) useKey(raw []byte) (changed bool, err error) {
	if c.key != nil && subtle.ConstantTimeCompare(c.key.raw, raw) == 1 {
		return false, nil
	}
	block, err := aes.NewCipher(raw)
	if err != nil {
		return false, notDone("Page", err)
	}
	box, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return false, notDone("Page", err)
	}
	c.key = &cursorKey{
		raw: raw,
		box: box,
	}
	c.cache.Store(c.key)
	return true, nil
}

// seal encrypts a position, which is the key of a row without the prefix of its index.
func (c *indexCursors) seal(position string) []byte {
	return c.key.box.Seal(nil, nil, []byte(position), listing(c.index, c.reverse))
}

// open returns the place of a cursor. ok is false unless c's key has sealed it for this index.
func (c *indexCursors) open(cursor string) (place pageEnd, ok bool) {
	if c.key == nil {
		return place, false
	}
	return openCursor(cursor, func(sealed []byte, reverse bool) (string, bool) {
		opened, err := c.key.box.Open(nil, nil, sealed, listing(c.index, reverse))
		return string(opened), err == nil
	})
}
