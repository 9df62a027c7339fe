package client

import (
	"context"
	"errors"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
)

// line lets an Update that keeps losing wait for its turn.
type line struct{ c *Client }

// AwaitTurn implements kvimpl.Line. The call is named Update, because a call named Revision counts as
// brief: the client would send it again after a while, and lose its place.
func (l line) AwaitTurn(ctx context.Context, want kvimpl.TurnRequest) (kvimpl.Turn, error) {
	req := &replkvv1.RevisionRequest{
		Read: &replkvv1.ReadOptions{Local: true}, // saves an older member a request to its leader
		Turn: &replkvv1.TurnRequest{
			Key:   []byte(want.Key),
			RunUs: want.Run.Microseconds(),
			Lost:  int64(want.Lost),
		},
	}
	res, err := invoke(ctx, l.c, "Update", effectRead, services.Revision, req)
	if err != nil {
		return kvimpl.Turn{}, err
	}
	if res.GetTurn() == nil {
		return kvimpl.Turn{}, errors.ErrUnsupported
	}
	turn := kvimpl.Turn{Revision: kv.Revision(res.GetRevision())}
	if item := res.GetTurn().GetItem(); item != nil {
		turn.Item = itemFromProto(item, false)
	}
	return turn, nil
}

var _ kvimpl.ItemCache = (*snapshot)(nil)

// Keep implements kvimpl.ItemCache.
func (s *snapshot) Keep(item kv.Item) { s.keep(item.Key, item) }
