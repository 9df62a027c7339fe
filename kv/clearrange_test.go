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

// TestClearRangeLearnsTheLimit also adds keys between the first two, which must not pass for a limit of one key.
func TestClearRangeLearnsTheLimit(t *testing.T) {
	for _, c := range []struct{ keys, added, calls int }{{2000, 0, 115}, {2000, 200, 125}, {31, 0, 3}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, db := t.Context(), smallStore(t).DB(0)
			fill := func(prefix string, n int) {
				w := kv.NewBulkWriter(ctx, db)
				for i := range n {
					must(t, w.Set(fmt.Sprint(prefix, i), nil))
				}
				must(t, w.Flush())
			}
			fill("", c.keys)
			s := &deletionCounter{KV: db, first: func() { fill("0/", c.added) }}
			res, err := kv.ClearRange(ctx, s, kv.All())
			must(t, err)
			t.Logf("%+v: %d calls", c, s.calls)
			left := len(contents(t, db))
			if s.calls > c.calls || int(res.Deleted)+left != c.keys+c.added || left != len(contents(t, kv.Sub(db, "0/"))) {
				t.Errorf("%+v: %d calls have deleted %d keys, and left %d", c, s.calls, res.Deleted, left)
			}
		})
	}
}
