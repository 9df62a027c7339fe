package kvimpl

import (
	"strings"

	"github.com/replkv/replkv/kv"
)

// This file shortens the bounds of a range that are longer than any key.

// MaxKeyBytes is the length of the longest key that a store can have.
const MaxKeyBytes = 64 << 10

// CutRange returns a range with the same keys as r, whose bounds have at most MaxKeyBytes+1 bytes. The
// bytes after those cannot decide a comparison with a key. An invalid range stays as it is.
func CutRange(r kv.Range) kv.Range {
	from, to, open := r.Bounds()
	switch {
	case max(len(from), len(to)) <= MaxKeyBytes+1 || r.Validate() != nil:
		return r
	case open:
		return kv.From(cutBound(from))
	}
	return kv.Between(cutBound(from), cutBound(to))
}

// cutBound returns a copy, so that the long bound can be freed.
func cutBound(bound string) string { return strings.Clone(bound[:min(len(bound), MaxKeyBytes+1)]) }
