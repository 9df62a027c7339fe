package verbs

import (
	"cmp"
	"context"
	"errors"

	"github.com/replkv/replkv/kv"
)

// ClearRange deletes all keys in r, in transactions of at most chunk keys each. If ClearRange fails, the result
// covers the keys that had already been deleted.
func ClearRange(ctx context.Context, s kv.KV, r kv.Range, chunk int) (kv.DeleteResult, error) {
	total, err := clearRange(ctx, s, r, chunk)
	if e, ok := errors.AsType[*kv.Error](err); ok { // err only describes the Scan or DeleteRange that failed
		out := *e
		if out.Op = "ClearRange"; total.Deleted > 0 || e.Outcome != kv.OutcomeNotDone {
			out.Outcome = kv.OutcomeUnknown
		}
		err = &out
	}
	return total, err
}

func clearRange(ctx context.Context, s kv.KV, r kv.Range, chunk int) (total kv.DeleteResult, err error) {
	for {
		first, last, err := ends(ctx, s, r, chunk)
		if err != nil || last == "" {
			return total, err
		}
		res, err := s.DeleteRange(ctx, kv.Between(first, last+"\x00"))
		if errors.Is(err, kv.ErrTooLarge) && chunk > 1 {
			chunk /= 2 // the store's limit is lower, there are more keys now, or the keys are long
			continue
		}
		if err != nil {
			return total, err
		}
		total.Deleted += res.Deleted
		total.Revision = res.Revision
	}
}

// ends returns the first and last of the first n keys in r. Both are empty if there are no keys in
// r.
func ends(ctx context.Context, s kv.KV, r kv.Range, n int) (first, last string, err error) {
	for item, err := range s.Scan(ctx, r, kv.KeysOnly(), kv.Limit(n)) {
		if err != nil {
			return "", "", err
		}
		first, last = cmp.Or(first, item.Key), item.Key
	}
	return first, last, nil
}
