package service

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// shortLeases is a Backend that refuses TTLs above kv.MaxLeaseTTL.
type shortLeases struct {
	Backend
	exempt func(context.Context) bool // may be nil
}

func (b shortLeases) short(ctx context.Context, ttl time.Duration) error {
	if ttl > kv.MaxLeaseTTL && (b.exempt == nil || !b.exempt(ctx)) {
		return invalid("the TTL is %d ms, but this server allows its clients at most %d ms", ttl.Milliseconds(), kv.MaxLeaseTTL.Milliseconds())
	}
	return nil
}

func (b shortLeases) shortOptions(ctx context.Context, opts []kv.SetOption) error {
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	return b.short(ctx, o.TTL)
}

func (b shortLeases) Grant(ctx context.Context, ttl time.Duration, opts ...kv.GrantOption) (kv.LeaseID, error) {
	if err := b.short(ctx, ttl); err != nil {
		return 0, refusal("Grant", err)
	}
	return b.Backend.Grant(ctx, ttl, opts...)
}

func (b shortLeases) Set(ctx context.Context, key string, value []byte, opts ...kv.SetOption) (kv.Revision, error) {
	if err := b.shortOptions(ctx, opts); err != nil {
		return 0, refusal("Set", err)
	}
	return b.Backend.Set(ctx, key, value, opts...)
}

func (b shortLeases) Add(ctx context.Context, key string, delta int64, opts ...kv.SetOption) (int64, error) {
	if err := b.shortOptions(ctx, opts); err != nil {
		return 0, refusal("Add", err)
	}
	return b.Backend.Add(ctx, key, delta, opts...)
}

func (b shortLeases) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	if err := b.short(ctx, command.LongestTTL(&t)); err != nil {
		return kv.TxnResult{}, refusal("Txn", err)
	}
	return b.Backend.Txn(ctx, t)
}

func (b shortLeases) Write(ctx context.Context, bt *session.RemoteBatch) ([]session.RemoteResult, error) {
	for i := range bt.Writes {
		if w := &bt.Writes[i]; w.Refused == nil {
			w.Refused = b.short(ctx, max(w.TTL, w.Set.TTL, command.LongestTTL(&w.Txn)))
		}
	}
	return b.Backend.Write(ctx, bt)
}

func refusal(op string, err error) error {
	return &kv.Error{Op: op, Outcome: kv.OutcomeNotDone, Err: err}
}
