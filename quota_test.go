package replkv

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/member/quota"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// TestQuotaSingleMember tests a member without peers, first with a quota and then limited only by
// its disk. Neither limit is reached, so the test itself marks the quota as exceeded.
func TestQuotaSingleMember(t *testing.T) {
	t.Run("quota", func(t *testing.T) { testQuotaOfOne(t, 1<<50) })
	t.Run("disk", func(t *testing.T) { testQuotaOfOne(t, 0) })
}

func testQuotaOfOne(t *testing.T, limit int64) {
	ctx := t.Context()
	db, err := Open(Config{Dir: t.TempDir(), QuotaBytes: limit})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	b := serviceBackend{DB: db}
	id, err := b.OpenSession(ctx)
	if err != nil {
		t.Fatal(err)
	}
	seq := uint64(0)
	set := func(key string) session.RemoteWrite { return session.RemoteWrite{Op: "Set", Key: key} }
	batchOf := func(ws ...session.RemoteWrite) *session.RemoteBatch {
		seq++
		return &session.RemoteBatch{Session: id, Seq: seq, LowWater: seq - 1, Writes: ws}
	}
	again := func(old *session.RemoteBatch) *session.RemoteBatch { // copies a batch, as if it had arrived over the network again
		ws := append([]session.RemoteWrite(nil), old.Writes...)
		for i := range ws {
			ws[i].Refused = nil
		}
		return &session.RemoteBatch{Session: old.Session, Seq: old.Seq, LowWater: old.LowWater, Writes: ws}
	}
	write := func(w *session.RemoteBatch) []session.RemoteResult {
		t.Helper()
		res, err := b.Write(ctx, w)
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	// over marks the quota as exceeded and then runs call. Since the next measurement clears the mark,
	// over repeats this until call reports that it ran while the mark was set.
	over := func(call func() bool) {
		t.Helper()
		for end := time.Now().Add(30 * time.Second); ; {
			db.quota.Exceeded.Store(true)
			if call() {
				break
			}
			if time.Now().After(end) {
				t.Fatal("nothing was refused")
			}
		}
		db.quota.Exceeded.Store(false)
	}

	over(func() bool {
		_, err := db.Set(ctx, "k", nil)
		return errors.Is(err, ErrQuota) && OutcomeOf(err) == OutcomeNotDone
	})
	if _, err := db.Set(ctx, "k", nil); err != nil {
		t.Error(err)
	}

	// Retrying a batch that was already applied returns the original result.
	first := batchOf(set("a"))
	rev := write(first)[0].Revision
	over(func() bool {
		if res := write(again(first))[0]; res.Err != nil || res.Revision != rev {
			t.Fatalf("a retry of a completed batch: %+v", res)
		}
		_, err := db.Set(ctx, "b", nil)
		return errors.Is(err, ErrQuota)
	})

	// An operation that was refused stays refused, while the other operations in its batch are
	// applied.
	var refused *session.RemoteBatch
	n := 0
	over(func() bool {
		n++
		refused = batchOf(set(fmt.Sprintf("c%d", n)), session.RemoteWrite{Op: "Delete", Key: "a"}, session.RemoteWrite{Op: "Grant", Lease: LeaseID(n), TTL: time.Hour},
			session.RemoteWrite{Op: "Txn", Txn: kv.Txn{Then: []kv.Op{kv.SetOp("d", nil)}}})
		res := write(refused)
		if res[1].Err != nil {
			t.Fatalf("Delete: %v", res[1].Err)
		}
		return errors.Is(res[0].Err, ErrQuota) && errors.Is(res[2].Err, ErrQuota) && errors.Is(res[3].Err, ErrQuota)
	})
	for i, res := range write(again(refused)) {
		if i != 1 && (!errors.Is(res.Err, ErrQuota) || OutcomeOf(res.Err) != OutcomeNotDone) || i == 1 && res.Err != nil {
			t.Errorf("operation %d, retried when there is room: %v", i, res.Err)
		}
	}
	if _, err := db.Get(ctx, fmt.Sprintf("c%d", n)); !errors.Is(err, ErrNotFound) {
		t.Errorf("retry of a refused operation: %v", err)
	}
	for _, bytes := range []int64{-1, 1, quota.MinBytes - 1} {
		if _, err := Open(Config{Dir: t.TempDir(), QuotaBytes: bytes}); !errors.Is(err, ErrInvalidConfig) {
			t.Errorf("QuotaBytes %d: %v", bytes, err)
		}
	}
}
