package service

import (
	"context"
	"math"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
)

// AwaitTurn is like kvimpl.Lines.Await, on the member that has the line.
type AwaitTurn func(ctx context.Context, req kvimpl.TurnRequest) kv.Revision

// maxTurnValueBytes limits the value that comes with a turn. Many Updates can get a turn together.
const maxTurnValueBytes = 16 << 10

// turn answers a call of Revision that asks for a turn.
func (s *kvServer) turn(ctx context.Context, req *replkvv1.TurnRequest) (*replkvv1.RevisionResponse, error) {
	k, err := key(req.GetKey())
	if err == nil {
		err = s.mayTakeTurn(ctx, k)
	}
	if err != nil {
		return nil, notDone("Revision", err)
	}
	micros := min(max(req.GetRunUs(), 0), math.MaxInt64/int64(time.Microsecond))
	rev := s.awaitTurn(ctx, kvimpl.TurnRequest{
		Key:  k,
		Run:  time.Duration(micros) * time.Microsecond,
		Lost: kv.Revision(req.GetLost()),
	})
	res := &replkvv1.RevisionResponse{
		Revision: int64(rev),
		Turn:     &replkvv1.TurnResponse{},
	}
	if rev == 0 {
		return res, nil
	}
	// The item saves a round trip, during which the key would be idle. Without it, the client reads the key itself.
	slot := hint.WithSlot(ctx)
	defer slot.Release()
	item, err := s.direct.Get(slot, k, kv.AtLeast(rev), kv.AtRevision(rev))
	if err == nil && len(item.Value) <= maxTurnValueBytes {
		res.Turn.Item = itemToProto(&item)
	}
	return res, nil
}

// mayTakeTurn asks for the rights of a transaction that reads and writes key. A turn holds up the
// key's other writers, which a caller with these rights can do anyway.
func (s *kvServer) mayTakeTurn(ctx context.Context, key string) error {
	a, restricted := s.b.(*authorized)
	if !restricted {
		return nil
	}
	return a.mayTxn(ctx, &kv.Txn{
		If:   []kv.Compare{kv.Exists(key)},
		Then: []kv.Op{kv.SetOp(key, nil)},
	})
}
