package traffic

import (
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// This file has the writers that only some stories add. The scene's model does not follow them.

const (
	visited  = 10 // how many records the visitors write
	families = 8  // how many tokens are exchanged
)

// update runs fn in an Update of one of the application's releases.
func (s *scene) update(fn func(kv.IndexedTx[order]) error) func() error {
	store := s.anyMember()
	table := s.indexed(store, s.story.declared[s.random.IntN(2)]...)
	return func() error {
		return errOf(store.Update(s.Context(), func(tx *kv.Tx) error { return fn(table.In(tx)) }))
	}
}

// lacksList reports whether a unique index has refused a new value because a reset has deleted the list
// of indexes before the records.
func (s *scene) lacksList(err error) bool {
	return s.story.resets && errors.Is(err, kv.ErrIndexNotReady)
}

// visitors change a few old records all the time. They never create a record.
func visitors(s *scene) stream {
	return stream{200, func() func() error {
		key := oldKey(s.records - 1 - s.random.IntN(visited))
		return s.update(func(orders kv.IndexedTx[order]) error {
			e, err := orders.Get(key)
			if errors.Is(err, kv.ErrNotFound) {
				return nil
			}
			if err != nil {
				return err
			}
			e.Value.Write++ // moves the record in byWrite
			return orders.Set(key, e.Value)
		})
	}}
}

// issueTokens stores the first token of each family.
func (s *scene) issueTokens() {
	for family := range s.tokens {
		s.tokens[family] = fmt.Sprint("token", family)
		value(s.indexed(s.leader, s.story.declared[0]...).Set(s.Context(), s.tokens[family], order{ID: s.tokens[family], Token: true}))(s)
	}
}

// rotators exchange a valid token for a new one, which may be at either end of the table or in the
// middle.
func rotators(s *scene) stream {
	return stream{200, func() func() error {
		family := s.calls % families
		next := fmt.Sprintf("%s/token%d", []string{"0", "t2", "zz"}[s.random.IntN(3)], s.calls)
		s.mu.Lock()
		old := s.tokens[family]
		s.mu.Unlock()
		exchange := s.update(func(orders kv.IndexedTx[order]) error {
			if _, err := orders.Get(old); err != nil {
				return err
			}
			return errors.Join(orders.Delete(old), orders.Set(next, order{ID: next, Token: true}))
		})
		return func() error {
			err := exchange()
			if errors.Is(err, kv.ErrNotFound) || s.lacksList(err) { // revoked, or exchanged by another call
				return nil
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			s.tokens[family] = next
			return err
		}
	}}
}

// twins try to give the same few unique values to new records.
func twins(s *scene) stream {
	return stream{100, func() func() error {
		key := s.newKey(scattered)
		twin := order{ID: fmt.Sprint("twin", s.random.IntN(2))}
		add := s.update(func(orders kv.IndexedTx[order]) error { return orders.Set(key, twin) })
		return func() error {
			if err := add(); !errors.As(err, new(*kv.UniqueError)) && !s.lacksList(err) {
				return err
			}
			return nil
		}
	}}
}
