package traffic

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"

	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

// outrun is a store that gets a job and a last key before each scan. At a fixed rate, a walk that
// only reads may end by luck, between two writes.
type outrun struct {
	kv.Store
	t     *testing.T
	scans int
}

func mails(s kv.Store) queue.Queue[int] { return queue.Queue[int]{Store: s, Prefix: "mails/"} }

func (s *outrun) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	if s.scans++; s.scans > 50 {
		s.t.Fatal("the operation does not end")
	}
	err := errors.Join(errOf(mails(s.Store).Enqueue(ctx, s.scans)), errOf(s.Set(ctx, fmt.Sprintf("z/%02d", s.scans), nil)))
	if err != nil {
		s.t.Fatal(err)
	}
	return s.Store.Scan(ctx, r, opts...)
}

func TestPurgeWithoutAPause(t *testing.T) {
	db := replkvtest.Open(t)
	if _, err := mails(db).Enqueue(t.Context(), oldJob); err != nil {
		t.Fatal(err)
	}
	if n, err := mails(&outrun{Store: db, t: t}).Purge(t.Context(), queue.Ready); n != 1 || err != nil {
		t.Errorf("purged %d jobs: %v", n, err)
	}
}

func TestListQueuesWithoutAPause(t *testing.T) {
	found, err := inventory.Search{Queues: true}.Run(t.Context(), &outrun{Store: replkvtest.Open(t), t: t})
	if len(found.Queues) != 1 || err != nil {
		t.Errorf("found %v: %v", found.Queues, err)
	}
}
