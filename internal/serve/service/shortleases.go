package service

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/command"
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

func (b shortLeases) Write(ctx context.Context, bt *session.RemoteBatch) ([]session.RemoteResult, error) {
	for i := range bt.Writes {
		if w := &bt.Writes[i]; w.Refused == nil {
			w.Refused = b.short(ctx, max(w.TTL, w.Set.TTL, command.MaxTTL(&w.Txn)))
		}
	}
	return b.Backend.Write(ctx, bt)
}

func refusal(op string, err error) error {
	return &kv.Error{Op: op, Outcome: kv.OutcomeNotDone, Err: err}
}
