package kv

import (
	"cmp"
	"context"
	"errors"
)

// firstClear is how many keys ClearRange first tries to delete at one revision. It is the members' default limit.
const firstClear = 10_000

// ClearRange deletes all keys in r, however many there are, in several transactions. It works on any KV, such as a
// tenant's [Sub]. Keys written while it runs may survive. If it fails, the result says what has been deleted so far, and
// you can call it again.
func ClearRange(ctx context.Context, s KV, r Range) (DeleteResult, error) {
	total, err := clearRange(ctx, s, r, firstClear)
	if e, ok := errors.AsType[*Error](err); ok { // err only describes the Scan or DeleteRange that failed
		out := *e
		if out.Op = "ClearRange"; total.Deleted > 0 || e.Outcome != OutcomeNotDone {
			out.Outcome = OutcomeUnknown
		}
		err = &out
	}
	return total, err
}

func clearRange(ctx context.Context, s KV, r Range, chunk int) (total DeleteResult, err error) {
	for n := chunk; ; {
		first, last, err := ends(ctx, s, r, n)
		if err != nil || last == "" {
			return total, err
		}
		res, err := s.DeleteRange(ctx, Between(first, last+"\x00"))
		if errors.Is(err, ErrTooLarge) && n > 1 {
			n, chunk = n/2, n/2 // the store's limit is lower, there are more keys now, or the keys are long
			continue
		}
		if errors.Is(err, ErrQuota) && n > 1 {
			n /= 2 // a full disk may have room for fewer deletions
			continue
		}
		if err != nil {
			return total, err
		}
		total.Deleted += res.Deleted
		total.Revision, n = res.Revision, min(2*n, chunk)
	}
}

// ends returns the first and last of the first n keys in r. Both are empty if there are no keys in
// r.
func ends(ctx context.Context, s KV, r Range, n int) (first, last string, err error) {
	for item, err := range s.Scan(ctx, r, KeysOnly(), Limit(n)) {
		if err != nil {
			return "", "", err
		}
		first, last = cmp.Or(first, item.Key), item.Key
	}
	return first, last, nil
}
