package kv_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// abandoning passes its first Txn to first, and cancels the caller's context meanwhile.
type abandoning struct {
	kv.KV
	first  func(kv.Txn) (kv.TxnResult, error)
	cancel context.CancelFunc
	full   bool // it refuses a fence
}

func (s *abandoning) Txn(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
	first := s.first
	if first == nil {
		time.Sleep(10 * time.Millisecond) // a program may close the store as soon as Set returns
		if s.full && len(txn.Else) > 0 {
			return kv.TxnResult{}, &kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrQuota}
		}
		return s.KV.Txn(ctx, txn)
	}
	s.first = nil
	defer s.cancel()
	return first(txn)
}

func TestCanceledSetWithTTLLeavesNothing(t *testing.T) {
	unknown := &kv.Error{Outcome: kv.OutcomeUnknown, Err: context.Canceled}
	for _, creation := range []string{"answered", "unanswered", "unanswered at the quota", "late"} {
		t.Run(creation, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				must(t, users(db, byAge).Build(t.Context()))
				before := contents(t, db)
				ctx, cancel := context.WithCancel(t.Context())
				var late *kv.Txn
				s := &abandoning{KV: db, cancel: cancel, first: func(txn kv.Txn) (kv.TxnResult, error) {
					if creation == "late" {
						late = &txn
						return kv.TxnResult{}, unknown
					}
					res, err := db.Txn(ctx, txn)
					if must(t, err); creation != "answered" {
						return kv.TxnResult{}, unknown
					}
					return res, nil
				}}
				s.full = creation == "unanswered at the quota"
				if _, err := users(s, byAge).Set(ctx, "ann", user{}, kv.TTL(24*time.Hour)); !errors.Is(err, context.Canceled) {
					t.Fatalf("Set = %v, want context.Canceled", err)
				}
				if late != nil {
					_, err := db.Txn(t.Context(), *late)
					must(t, err)
					time.Sleep(time.Minute)
				}
				leases, err := db.Leases(t.Context())
				must(t, err)
				if after := contents(t, db); !maps.Equal(before, after) || len(leases) > 0 {
					t.Errorf("the store has %q and %d leases, want %q and none", after, len(leases), before)
				}
			})
		})
	}
}
