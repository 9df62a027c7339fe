package kv_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/kv"
)

// deletionCounter counts the calls of DeleteRange, and calls first before the first of them.
type deletionCounter struct {
	kv.KV
	first func()
	calls int
}

func (s *deletionCounter) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	s.calls++
	if s.calls == 1 {
		s.first()
	}
	return s.KV.DeleteRange(ctx, r, opts...)
}

// TestClearRangeLearnsTheLimit also adds keys between the first two, which must not pass for a
// limit of one key.
func TestClearRangeLearnsTheLimit(t *testing.T) {
	for _, c := range []struct{ keys, added, calls int }{{2000, 0, 115}, {2000, 200, 136}, {31, 0, 3}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, db := t.Context(), smallStore(t).DB(0)
			addKeys(t, db, "", c.keys)
			s := &deletionCounter{KV: db, first: func() { addKeys(t, db, "0/", c.added) }}
			res, err := kv.ClearRange(ctx, s, kv.All())
			must(t, err)
			t.Logf("%+v: %d calls", c, s.calls)
			left := len(contents(t, db))
			if s.calls > c.calls || int(res.Deleted) != c.keys+c.added || left > 0 {
				t.Errorf("%+v: %d calls have deleted %d keys, and left %d", c, s.calls, res.Deleted, left)
			}
		})
	}
}

// beforeDeletions calls write before each DeleteRange. An error refuses the deletion.
type beforeDeletions struct {
	kv.KV
	write func(kv.Range) error
}

func (s beforeDeletions) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	if err := s.write(r); err != nil {
		return kv.DeleteResult{}, &kv.Error{Op: "DeleteRange", Outcome: kv.OutcomeNotDone, Err: err}
	}
	return s.KV.DeleteRange(ctx, r, opts...)
}

func addKeys(t *testing.T, s kv.KV, prefix string, n int) {
	t.Helper()
	w := kv.NewBulkWriter(t.Context(), s)
	for i := range n {
		must(t, w.Set(fmt.Sprint(prefix, i), nil))
	}
	must(t, w.Flush())
}

// TestClearRangeEndsEmpty adds keys behind each deletion. The store deletes at most 30 keys at
// once.
func TestClearRangeEndsEmpty(t *testing.T) {
	for name, added := range map[string]func(call int) int{
		"a trickle":                 func(int) int { return 1 },
		"half as fast as deletions": func(int) int { return 8 },
		"a burst":                   func(call int) int { return max(0, 80-10*call) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := smallStore(t).DB(0)
				addKeys(t, db, "old", 200)
				calls := 0
				busy := beforeDeletions{db, func(kv.Range) error {
					calls++
					addKeys(t, db, fmt.Sprint("new", 999-calls, "/"), added(calls))
					return nil
				}}
				must(t, errOnly(kv.ClearRange(t.Context(), busy, kv.All())))
				if left := contents(t, db); len(left) > 0 {
					t.Errorf("%d keys are left after %d deletions, want none", len(left), calls)
				}
			})
		})
	}
}

// TestClearRangeBesideAFlood keeps more keys in the range than one deletion can hold.
func TestClearRangeBesideAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := smallStore(t).DB(0)
		addKeys(t, db, "old", 50)
		calls := 0
		flooded := beforeDeletions{db, func(r kv.Range) error {
			if calls++; calls > 100 {
				t.Fatal("ClearRange does not end")
			}
			if r == kv.All() {
				addKeys(t, db, fmt.Sprint("new", calls, "/"), 31)
			}
			return nil
		}}
		must(t, errOnly(kv.ClearRange(t.Context(), flooded, kv.All())))
		if left := contents(t, kv.Sub(db, "old")); len(left) > 0 {
			t.Errorf("%d old keys are left, want none", len(left))
		}
	})
}

// TestClearRangeFindsARenamedKey leaves no key that is as old as the call, although the range is
// never empty.
func TestClearRangeFindsARenamedKey(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		addKeys(t, s, "token", 1)
		rename := kv.Txn{If: []kv.Compare{kv.Exists("token0")}, Then: []kv.Op{kv.DeleteOp(kv.Key("token0")), kv.SetOp("token1", nil)}}
		renaming := scanAnnouncer{s, func(kv.Range) { must(t, errOnly(s.Txn(t.Context(), rename))) }}
		must(t, errOnly(kv.ClearRange(t.Context(), renaming, kv.All())))
		if left := contents(t, s); len(left) > 0 {
			t.Errorf("%q are left, want nothing", left)
		}
	})
}

func TestClearRangeNeedsRightsOnlyWhereKeysAre(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		restricted := beforeDeletions{s, func(r kv.Range) error {
			if !kv.Prefix("own/").Covers(r) {
				return kv.ErrPermissionDenied
			}
			return nil
		}}
		for _, keys := range []int{0, 1, 5} {
			addKeys(t, s, "own/", keys)
			if res, err := kv.ClearRange(t.Context(), restricted, kv.All()); int(res.Deleted) != keys || err != nil {
				t.Errorf("ClearRange has deleted %d of %d keys: %v", res.Deleted, keys, err)
			}
		}
		addKeys(t, s, "other/", 1)
		refused[kv.DeleteResult](t, kv.ErrPermissionDenied)(kv.ClearRange(t.Context(), restricted, kv.All()))
	})
}

// refusesOpenRanges is an application's guard against deleting everything by mistake.
type refusesOpenRanges struct {
	kv.KV
	refusal error
}

func (s refusesOpenRanges) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	if _, _, open := r.Bounds(); open {
		return kv.DeleteResult{}, fmt.Errorf("the range is open: %w", s.refusal)
	}
	return s.KV.DeleteRange(ctx, r, opts...)
}

func TestClearRangeThroughAGuard(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		for _, refusal := range []error{kv.ErrPermissionDenied, kv.ErrInvalidArgument} {
			addKeys(t, s, "key", 5)
			res, err := kv.ClearRange(t.Context(), refusesOpenRanges{s, refusal}, kv.All())
			if res.Deleted != 5 || err != nil {
				t.Errorf("ClearRange deleted %d keys and returned %v, want 5 and nil", res.Deleted, err)
			}
		}
	})
}

// limitsDeletions is an application's guard against deleting many keys at once.
type limitsDeletions struct {
	kv.KV
	refusal error
}

func (s limitsDeletions) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	n, err := s.Count(ctx, r)
	if err != nil {
		return kv.DeleteResult{}, err
	}
	if n > 10 {
		return kv.DeleteResult{}, fmt.Errorf("the range has %d keys: %w", n, s.refusal)
	}
	return s.KV.DeleteRange(ctx, r, opts...)
}

func TestClearRangeLearnsTheLimitOfAWrapper(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		for _, refusal := range []error{kv.ErrTooLarge, &kv.Error{Op: "DeleteRange", Err: kv.ErrTooLarge}} {
			addKeys(t, s, "key", 50)
			res, err := kv.ClearRange(t.Context(), limitsDeletions{s, refusal}, kv.All())
			if res.Deleted != 50 || err != nil {
				t.Errorf("ClearRange deleted %d keys and returned %v, want 50 and nil", res.Deleted, err)
			}
		}
	})
}
