package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// countdown is a context that is canceled once it has been checked a number of times.
type countdown struct {
	context.Context
	left int
}

func (c *countdown) Err() error {
	if c.left--; c.left < 0 {
		return context.Canceled
	}
	return nil
}

// TestRewriteRunsAgain cancels the rewrite of a segment at each step, and runs it again. Each revision has one
// change that is gone, and one that is live.
func TestRewriteRunsAgain(t *testing.T) {
	const records = 6
	key := func(i int) string { return fmt.Sprintf("order/%d", i) }
	for steps, canceled := 0, true; canceled; steps++ {
		o := Options{FS: disk.NewMem(), SmallPieces: true}
		l := leaseLogOf(t, openWith(t, o))
		l.s.janitor.stop()
		for i := range records {
			l.want(command.OK, 1, &command.Op{Kind: command.Txn, Txn: &kv.Txn{Then: []kv.Op{
				{Kind: kv.OpSet, Range: kv.Key("cart"), Value: noise(0, 10)},
				{Kind: kv.OpSet, Range: kv.Key(key(i)), Value: noise(uint64(i), 10)},
			}}})
		}
		l.want(command.OK, 1, &command.Op{Kind: command.Compact, Revision: uint64(l.s.State().Revision)})
		x := l.s.eng.Load().index
		err := x.Sweep(&countdown{Context: context.Background(), left: steps})
		if canceled = errors.Is(err, context.Canceled); err != nil && !canceled {
			t.Fatal(err)
		}
		if err := errors.Join(x.Sweep(t.Context()), l.s.Close()); err != nil {
			t.Fatalf("canceled after %d steps: %v", steps, err)
		}
		s := openWith(t, o)
		for i := range records {
			if item, err := s.Get(key(i), 0); err != nil || !bytes.Equal(item.Value, noise(uint64(i), 10)) {
				t.Fatalf("canceled after %d steps: %s is %x, %v", steps, key(i), item.Value, err)
			}
		}
		if n := superseded(t, s); n > 0 {
			t.Fatalf("canceled after %d steps: %d rows were never removed", steps, n)
		}
	}
}
