package client

import (
	"context"
	"errors"
	"hash/maphash"
	"sync/atomic"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/verbs"
	"github.com/replkv/replkv/kv"
)

// line lets an Update that keeps losing wait for its turn.
type line struct{ c *Client }

// AwaitTurn implements verbs.Line. The call is named Update, because a call named Revision counts as
// brief: the client would send it again after a while, and lose its place.
func (l line) AwaitTurn(ctx context.Context, want verbs.TurnRequest) (verbs.Turn, error) {
	req := &replkvv1.RevisionRequest{
		Read: &replkvv1.ReadOptions{Local: true}, // saves an older member a request to its leader
		Turn: &replkvv1.TurnRequest{
			Key:   []byte(want.Key),
			RunUs: want.Run.Microseconds(),
			Lost:  int64(want.Lost),
		},
	}
	res, err := invoke(ctx, l.c, "Update", reads, services.Revision, req)
	if err != nil {
		return verbs.Turn{}, err
	}
	if res.GetTurn() == nil {
		return verbs.Turn{}, errors.ErrUnsupported
	}
	l.c.lined.note(want.Key)
	turn := verbs.Turn{Revision: kv.Revision(res.GetRevision())}
	if item := res.GetTurn().GetItem(); item != nil {
		turn.Item = itemFromProto(item, false)
	}
	return turn, nil
}

// linedKeys counts, by the hash of a key, how many more Updates ask for their revision before they read it.
//
// A line leaves gaps for the Updates that cannot join it, such as those of older clients. Those need two round
// trips without a commit. But the last holder of a turn goes on during a gap, and would commit every two
// round trips if its first read chose the revision. So it takes a third one for as long as a gap can last.
type linedKeys [256]atomic.Int32

var linedSeed = maphash.MakeSeed()

func (k *linedKeys) of(key string) *atomic.Int32 {
	return &k[maphash.String(linedSeed, key)%uint64(len(k))]
}

// note records that an Update has waited for a turn on key.
func (k *linedKeys) note(key string) { k.of(key).Store(verbs.CommitsInGap) }

// take reports whether an Update that begins with key must ask for its revision, and counts that Update.
func (k *linedKeys) take(key string) bool {
	left := k.of(key)
	return left.Load() > 0 && left.Add(-1) >= 0
}

var _ verbs.Keeper = (*snapshot)(nil)

// Keep implements verbs.Keeper.
func (s *snapshot) Keep(item kv.Item) { s.keep(item.Key, item) }
