package kv

import (
	"cmp"
	"context"
	"errors"
)

// firstClear is how many keys ClearRange first tries to delete at one revision. It is the members' default limit.
const firstClear = 10_000

// ClearRange deletes all keys in r, however many there are, in several transactions. It works on any KV, such as a
// tenant's [Sub]. It deletes each key that exists when it begins. Keys that are created later may survive, and do not keep it from ending.
// If it fails, the result says what has been deleted so far, and you can call it again.
func ClearRange(ctx context.Context, s KV, r Range) (DeleteResult, error) {
	total, err := clearRange(ctx, s, r)
	if e, ok := errors.AsType[*Error](err); ok { // err only describes the Scan or DeleteRange that failed
		out := *e
		out.Op = "ClearRange"
		if total.Deleted > 0 || e.Outcome != OutcomeNotDone {
			out.Outcome = OutcomeUnknown
		}
		err = &out
	}
	return total, err
}

func clearRange(ctx context.Context, s KV, r Range) (total DeleteResult, err error) {
	w := newWalk(ctx, s, r, KeysOnly())
	var keys []string     // listed, and not yet deleted
	var listedAt Revision // of the first batch of w; 0 if s does not report it
	var began Revision    // includes all writes before this call, even if the scans of s are stale
	more := true
	limit := firstClear // stays below each number of keys that the store has refused as too large
	for n := limit; ; {
		if more && len(keys) < n {
			batch, err := w.Next(firstClear - len(keys))
			if err != nil {
				return total, err
			}
			keys = append(keys, keysOf(batch.Items)...)
			more = !batch.Last
			listedAt = cmp.Or(listedAt, batch.At)
		}
		size := min(n, len(keys))
		if size == 0 {
			return total, nil
		}
		if began == 0 {
			began, _ = freshRevision(ctx, s) // if this is refused, the revision of the first deletion takes its place
		}
		part := Between(keys[0], keys[size-1]+"\x00")
		res, err := s.DeleteRange(ctx, part)
		switch {
		case err == nil:
			total.Deleted += res.Deleted
			total.Revision = res.Revision
			keys = keys[size:]
			n = min(2*n, limit)
			began = cmp.Or(began, res.Revision)
			if listedAt != 0 && listedAt < began { // the list may lack keys that are older than this call
				w.Rest = r
				w.Began = began
				keys = nil
				listedAt = 0
				more = true
			}
		case size > 1 && errors.Is(err, ErrTooLarge):
			// New keys among the listed ones must not pass for a low limit. If Count fails, assume that there are none.
			count, _ := s.Count(ctx, part)
			limit = halveBelow(limit, max(size, int(count)))
			n = min(halveBelow(n, size), limit)
		case size > 1 && errors.Is(err, ErrQuota): // a full disk may have room for fewer deletions
			n = halveBelow(n, size)
		default:
			return total, err
		}
	}
}

// halveBelow halves n until it is below bound, which must be positive.
func halveBelow(n, bound int) int {
	for n >= bound {
		n /= 2
	}
	return n
}
