package kv

import (
	"context"
	"iter"
	"slices"
	"strings"
)

// Sub returns a view of s that is limited to the keys beginning with prefix, such as "users/". It
// adds the prefix to every key that is passed in and strips it from every key that is returned.
// Revisions are those of s. ReadTx.Sub and Tx.Sub do the same within a transaction. The view is also
// an Adder: pass it to the function Add.
func Sub(s KV, prefix string) KV { return &sub{s, prefix} }

// SubStore is like Sub, but the view also has the leases of s. So it can be the Store of a queue or of a session. Leases
// belong to the whole store, and TimeToLive returns their keys with the prefix.
func SubStore(s Store, prefix string) Store { return subStore{&sub{s, prefix}, s} }

// Store is a KV with leases. *replkv.DB and *client.Client implement it.
type Store interface {
	KV
	Lessor
}

type subStore struct {
	*sub
	Lessor
}

var _ interface{ Done() <-chan struct{} } = subStore{}

// Done lets a session notice that the store has been closed.
func (s subStore) Done() <-chan struct{} {
	if closer, ok := s.Lessor.(interface{ Done() <-chan struct{} }); ok {
		return closer.Done()
	}
	return nil
}

type sub struct {
	s      KV
	prefix string
}

// key leaves the empty key unchanged, so that the store rejects it.
func (s *sub) key(k string) string {
	if k == "" {
		return ""
	}
	return s.prefix + k
}

func (s *sub) strip(item *Item) { item.Key = strings.TrimPrefix(item.Key, s.prefix) }

func (s *sub) stripAll(items []Item) {
	for i := range items {
		s.strip(&items[i])
	}
}

func (s *sub) Get(ctx context.Context, key string, opts ...GetOption) (Item, error) {
	item, err := s.s.Get(ctx, s.key(key), opts...)
	s.strip(&item)
	return item, err
}

func (s *sub) Set(ctx context.Context, key string, value []byte, opts ...SetOption) (Revision, error) {
	o := setOptions(opts)
	rev, err := s.s.Set(ctx, s.key(key), value, opts...)
	if o.Prev != nil {
		s.strip(o.Prev)
	}
	return rev, err
}

func (s *sub) Add(ctx context.Context, key string, delta int64, opts ...SetOption) (int64, error) {
	return Add(ctx, s.s, s.key(key), delta, opts...)
}

func (s *sub) Delete(ctx context.Context, key string, opts ...DeleteOption) (DeleteResult, error) {
	res, err := s.s.Delete(ctx, s.key(key), opts...)
	s.stripAll(res.Prev)
	return res, err
}

func (s *sub) DeleteRange(ctx context.Context, r Range, opts ...DeleteOption) (DeleteResult, error) {
	res, err := s.s.DeleteRange(ctx, r.under(s.prefix), opts...)
	s.stripAll(res.Prev)
	return res, err
}

func (s *sub) GetMany(ctx context.Context, keys ...string) (map[string]Item, error) {
	full := make([]string, len(keys))
	for i, k := range keys {
		full[i] = s.key(k)
	}
	items, err := s.s.GetMany(ctx, full...)
	if err != nil {
		return nil, err
	}
	out := make(map[string]Item, len(items))
	for _, item := range items {
		s.strip(&item)
		out[item.Key] = item
	}
	return out, nil
}

func (s *sub) Txn(ctx context.Context, t Txn) (TxnResult, error) {
	res, err := s.s.Txn(ctx, s.txn(t))
	s.stripResult(&res)
	return res, err
}

func (s *sub) txn(t Txn) Txn {
	t.If, t.Then, t.Else = slices.Clone(t.If), slices.Clone(t.Then), slices.Clone(t.Else)
	for i := range t.If {
		t.If[i].Range = t.If[i].Range.under(s.prefix)
	}
	for _, branch := range [][]Op{t.Then, t.Else} {
		for i := range branch {
			op := &branch[i]
			op.Range = op.Range.under(s.prefix)
			if op.Txn != nil {
				inner := s.txn(*op.Txn)
				op.Txn = &inner
			}
		}
	}
	return t
}

func (s *sub) stripResult(res *TxnResult) {
	for i := range res.Results {
		s.stripAll(res.Results[i].Items)
		if inner := res.Results[i].Txn; inner != nil {
			s.stripResult(inner)
		}
	}
}

func (s *sub) View(ctx context.Context, fn func(*ReadTx) error, opts ...ReadOption) error {
	return s.s.View(ctx, func(tx *ReadTx) error { return fn(tx.within(s)) }, opts...)
}

func (s *sub) Update(ctx context.Context, fn func(*Tx) error) (Revision, error) {
	return s.s.Update(ctx, func(tx *Tx) error { return fn(&Tx{*tx.within(s)}) })
}

func (s *sub) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		for item, err := range s.s.Scan(ctx, r.under(s.prefix), opts...) {
			s.strip(&item)
			if !yield(item, err) {
				return
			}
		}
	}
}

func (s *sub) Watch(ctx context.Context, r Range, opts ...WatchOption) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		for c, err := range s.s.Watch(ctx, r.under(s.prefix), opts...) {
			for i := range c.Events {
				e := &c.Events[i]
				s.strip(&e.Item)
				if e.Prev != nil {
					s.strip(e.Prev)
				}
			}
			if !yield(c, err) {
				return
			}
		}
	}
}

func (s *sub) Count(ctx context.Context, r Range, opts ...ReadOption) (int64, error) {
	return s.s.Count(ctx, r.under(s.prefix), opts...)
}

func (s *sub) Revision(ctx context.Context, opts ...ReadOption) (Revision, error) {
	return s.s.Revision(ctx, opts...)
}
