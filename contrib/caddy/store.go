package replkvcaddy

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/replkv/replkv/kv"
)

// switching is a store that passes each call to the cluster's member while that runs, and otherwise
// to its client. So the locks of one storage outlast the member.
type switching struct{ c *cluster }

var _ kv.Store = switching{}

// call runs do with a context that also ends when Caddy stops.
func call[T any](ctx context.Context, s switching, do func(context.Context, kv.Store) (T, error)) (result T, err error) {
	store, err := s.c.store()
	if err != nil {
		return result, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.c.life, cancel)()
	result, err = do(ctx, store)
	return result, s.explain(err)
}

// explain makes the error of a member that has just stopped a temporary one.
func (s switching) explain(err error) error {
	if errors.Is(err, kv.ErrClosed) && s.c.life.Err() == nil {
		return &kv.Error{Outcome: kv.OutcomeOf(err), Err: fmt.Errorf("%w: this server's member has stopped: %v", kv.ErrNoLeader, err)}
	}
	return err
}

func run(ctx context.Context, s switching, do func(context.Context, kv.Store) error) error {
	_, err := call(ctx, s, func(ctx context.Context, at kv.Store) (struct{}, error) { return struct{}{}, do(ctx, at) })
	return err
}

func stream[T any](ctx context.Context, s switching, open func(context.Context, kv.Store) iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		err := run(ctx, s, func(ctx context.Context, at kv.Store) error {
			for item, err := range open(ctx, at) {
				if err != nil || !yield(item, nil) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			yield(*new(T), err)
		}
	}
}

func (s switching) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.Item, error) { return at.Get(ctx, key, opts...) })
}

func (s switching) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (map[string]kv.Item, error) { return at.GetMany(ctx, keys...) })
}

func (s switching) Set(ctx context.Context, key string, value []byte, opts ...kv.SetOption) (kv.Revision, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.Revision, error) { return at.Set(ctx, key, value, opts...) })
}

func (s switching) Delete(ctx context.Context, key string, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.DeleteResult, error) { return at.Delete(ctx, key, opts...) })
}

func (s switching) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.DeleteResult, error) {
		return at.DeleteRange(ctx, r, opts...)
	})
}

func (s switching) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.TxnResult, error) { return at.Txn(ctx, t) })
}

func (s switching) View(ctx context.Context, fn func(*kv.ReadTx) error, opts ...kv.ReadOption) error {
	return run(ctx, s, func(ctx context.Context, at kv.Store) error { return at.View(ctx, fn, opts...) })
}

func (s switching) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.Revision, error) { return at.Update(ctx, fn) })
}

func (s switching) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return stream(ctx, s, func(ctx context.Context, at kv.Store) iter.Seq2[kv.Item, error] { return at.Scan(ctx, r, opts...) })
}

func (s switching) Watch(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[kv.Change, error] {
	return stream(ctx, s, func(ctx context.Context, at kv.Store) iter.Seq2[kv.Change, error] { return at.Watch(ctx, r, opts...) })
}

func (s switching) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (int64, error) { return at.Count(ctx, r, opts...) })
}

func (s switching) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.Revision, error) { return at.Revision(ctx, opts...) })
}

func (s switching) Grant(ctx context.Context, ttl time.Duration, opts ...kv.GrantOption) (kv.LeaseID, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.LeaseID, error) { return at.Grant(ctx, ttl, opts...) })
}

func (s switching) Revoke(ctx context.Context, id kv.LeaseID) error {
	return run(ctx, s, func(ctx context.Context, at kv.Store) error { return at.Revoke(ctx, id) })
}

func (s switching) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (time.Duration, error) { return at.KeepAliveOnce(ctx, id) })
}

func (s switching) KeepAlive(ctx context.Context, id kv.LeaseID) error {
	return run(ctx, s, func(ctx context.Context, at kv.Store) error { return at.KeepAlive(ctx, id) })
}

func (s switching) TimeToLive(ctx context.Context, id kv.LeaseID, opts ...kv.LeaseOption) (kv.LeaseInfo, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) (kv.LeaseInfo, error) { return at.TimeToLive(ctx, id, opts...) })
}

func (s switching) Leases(ctx context.Context) ([]kv.LeaseInfo, error) {
	return call(ctx, s, func(ctx context.Context, at kv.Store) ([]kv.LeaseInfo, error) { return at.Leases(ctx) })
}
