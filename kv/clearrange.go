package kv

import (
	"context"
	"errors"

	"github.com/replkv/replkv/internal/base/walk"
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
		if out.Op = "ClearRange"; total.Deleted > 0 || e.Outcome != OutcomeNotDone {
			out.Outcome = OutcomeUnknown
		}
		err = &out
	}
	return total, err
}

func clearRange(ctx context.Context, s KV, r Range) (total DeleteResult, err error) {
	// The store's limit may be lower, new keys may lie between those of a batch, or a full disk may have room for fewer deletions.
	tooMany := func(err error) bool { return errors.Is(err, ErrTooLarge) || errors.Is(err, ErrQuota) }
	remove := func(items []Item) error {
		res, err := s.DeleteRange(ctx, Between(items[0].Key, items[len(items)-1].Key+"\x00"))
		if err == nil {
			total.Deleted += res.Deleted
			total.Revision = res.Revision
		}
		return err
	}
	err = newWalk(ctx, s, r, KeysOnly()).Each(firstClear, func(items []Item) error { return walk.Divide(items, tooMany, remove) })
	return total, err
}
