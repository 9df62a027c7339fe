package kv

import (
	"context"
	"errors"
	"math"
)

// firstClear is how many keys ClearRange first tries to delete at one revision. It is the members'
// default limit.
const firstClear = 10_000

// futilePasses is how many passes of ClearRange may find at least as many keys as the pass before
// them.
const futilePasses = 3

// ClearRange deletes all keys in r, however many there are, in several transactions. It works on
// any KV, such as a tenant's [Sub]. If it returns nil, r has been empty at one instant during the
// call, so each key in r was written after that instant. If it fails, the result says what has been
// deleted so far, and you can call it again.
//
// There is one exception. ClearRange ends with one deletion of all of r, which the store refuses if
// writers have added more keys during the call than one deletion can hold. That is MaxTxnOps, and
// fewer on a full disk. It is none if the caller may write only a part of r. ClearRange then goes
// through r again. If three such passes do not shrink the rest, it returns nil, and only the keys
// that existed at its start are certain to be gone. If r has an [IndexedTable], call
// [IndexedTable.Build] afterwards, which returns at once unless that has happened.
func ClearRange(ctx context.Context, s KV, r Range) (DeleteResult, error) {
	c := clearing{store: s, whole: r, step: firstClear, limit: firstClear}
	err := c.run(ctx)
	if e, ok := errors.AsType[*Error](err); ok { // err only describes the Scan or DeleteRange that failed
		out := *e
		out.Op = "ClearRange"
		if c.total.Deleted > 0 || e.Outcome != OutcomeNotDone {
			out.Outcome = OutcomeUnknown
		}
		err = &out
	}
	return c.total, err
}

// clearing is one call of ClearRange.
type clearing struct {
	store KV
	whole Range
	total DeleteResult
	step  int  // how many keys the next deletion tries
	limit int  // of step; stays below each number of keys that the store has refused as too large
	done  bool // whole has been empty
}

func (c *clearing) run(ctx context.Context) error {
	previous := math.MaxInt
	for futile := 0; !c.done && futile < futilePasses; {
		listed, err := c.pass(ctx)
		if err != nil {
			return err
		}
		if listed >= previous {
			futile++
		}
		previous = listed
	}
	return nil
}

// pass deletes the keys that exist when it begins, and returns their number. It also deletes all
// newer keys if the store allows that.
func (c *clearing) pass(ctx context.Context) (listed int, err error) {
	w := newWalk(ctx, c.store, c.whole, 0, KeysOnly()) // its first batch leaves out no key, so it shows an empty range
	if w.AtLeast, err = freshRevision(ctx, c.store); err != nil {
		return 0, err
	}
	var keys []string // listed, and not yet deleted
	more := true
	restMayFit := true
	for !c.done {
		if more && len(keys) < c.step {
			batch, err := w.Next(firstClear - len(keys))
			if err != nil {
				return listed, err
			}
			keys = append(keys, keysOf(batch.Items)...)
			listed += len(batch.Items)
			more = !batch.Last
		}
		size := min(c.step, len(keys))
		switch {
		case listed == 0:
			c.done = true
		case size == 0:
			_, err = c.deleteRest(ctx, 0)
			return listed, err
		case !more && size == len(keys) && restMayFit:
			restMayFit, err = c.deleteRest(ctx, size)
		default:
			size, err = c.deletePart(ctx, keys[:size])
			keys = keys[size:]
		}
		if err != nil {
			return listed, err
		}
	}
	return listed, nil
}

// deleteRest tries to delete the whole range, of which size listed keys are left. A refusal is no
// error. It returns true if the deletion may succeed once some of the listed keys are gone.
func (c *clearing) deleteRest(ctx context.Context, size int) (mayFit bool, err error) {
	err = c.delete(ctx, c.whole)
	c.done = err == nil
	_, hasOutcome := errors.AsType[*Error](err)
	refused := errors.Is(err, ErrPermissionDenied) || errors.Is(err, ErrInvalidArgument)
	overLimit := errors.Is(err, ErrTooLarge) && OutcomeOf(err) == OutcomeUnknown
	if overLimit || (refused && !hasOutcome) {
		return false, nil // the refusal of a wrapper
	}
	if !blamesWrites(err) && !errors.Is(err, ErrQuota) {
		return false, err
	}
	if size > 1 && errors.Is(err, ErrTooLarge) && c.count(ctx, c.whole) <= size {
		c.lowerLimit(size, size)
		return true, nil
	}
	return false, nil
}

// deletePart deletes the listed keys, and all new keys between them. If the store refuses so many,
// it deletes none, and reduces the step.
func (c *clearing) deletePart(ctx context.Context, keys []string) (deleted int, err error) {
	size := len(keys)
	part := Between(keys[0], keys[size-1]+"\x00")
	switch err := c.delete(ctx, part); {
	case err == nil:
		c.step = min(2*c.step, c.limit)
		return size, nil
	case size > 1 && errors.Is(err, ErrTooLarge):
		c.lowerLimit(size, max(size, c.count(ctx, part))) // new keys must not pass for a low limit
	case size > 1 && errors.Is(err, ErrQuota): // a full disk may have space for fewer deletions
		c.step = halveBelow(c.step, size)
	default:
		return 0, err
	}
	return 0, nil
}

func (c *clearing) delete(ctx context.Context, r Range) error {
	res, err := c.store.DeleteRange(ctx, r)
	if err == nil {
		c.total.Deleted += res.Deleted
		c.total.Revision = res.Revision
	}
	return err
}

// count returns the number of keys in r, or 0 if that fails.
func (c *clearing) count(ctx context.Context, r Range) int {
	n, _ := c.store.Count(ctx, r)
	return int(n)
}

// lowerLimit notes that the store has refused a deletion of size listed keys, which had found keys
// in all.
func (c *clearing) lowerLimit(size, found int) {
	c.limit = halveBelow(c.limit, found)
	c.step = min(halveBelow(c.step, size), c.limit)
}

// halveBelow halves n until it is below bound, which must be positive.
func halveBelow(n, bound int) int {
	for n >= bound {
		n /= 2
	}
	return n
}
