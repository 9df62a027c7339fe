package kv

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"fmt"
	"math"
)

// ErrInvalidCursor means that a cursor was changed, or comes from another table, index or direction.
// It matches ErrInvalidArgument.
var ErrInvalidCursor = fmt.Errorf("%w: the cursor is not valid for this listing", ErrInvalidArgument)

const cursorKeyBytes = 32

// Page returns the next size records that Find would yield. Pass an empty cursor for the first page,
// and next for the following one. next is empty after the last page. Page accepts the options of Find,
// except Limit.
//
// Each page is read at its own revision, so a cursor does not expire, and works on every member. A
// record whose value stays the same is neither skipped nor repeated, whatever else changes.
//
// You can hand a cursor to a browser. It needs no escaping in a URL, and is encrypted, so it reveals
// only the length of the last value and key. No cursor leads to a record outside r.
func (t IndexedTable[T]) Page(ctx context.Context, index string, r Range, cursor string, size int, opts ...ScanOption) (entries []Entry[T], next string, err error) {
	s, err := t.search(ctx, index, r, opts)
	switch {
	case err != nil:
		return nil, "", err
	case size <= 0:
		return nil, "", invalid("the page size %d is not positive", size)
	case s.limit != 0:
		return nil, "", invalid("Page does not support Limit; use its size")
	}
	block, err := aes.NewCipher(s.list.CursorKey)
	if err != nil {
		return nil, "", notDone("Page", err)
	}
	box, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, "", notDone("Page", err)
	}
	listing := fmt.Appendf(nil, "%s/%t", index, s.reverse)
	if cursor != "" {
		position, err := base64.RawURLEncoding.DecodeString(cursor)
		if err == nil {
			position, err = box.Open(nil, nil, position, listing)
		}
		if err != nil {
			return nil, "", notDone("Page", ErrInvalidCursor)
		}
		s.pass(s.index.prefix + string(position))
	}
	s.limit = min(size, math.MaxInt-1) + 1 // one more shows whether there is another page
	var last string
	err = s.run(func(e Entry[T], row string) bool {
		if len(entries) == size {
			next = base64.RawURLEncoding.EncodeToString(box.Seal(nil, nil, []byte(last[len(s.index.prefix):]), listing))
			return false
		}
		entries, last = append(entries, e), row
		return true
	})
	if err != nil {
		return nil, "", err
	}
	return entries, next, nil
}
