package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Migrate calls change for each record, and stores the result with the record's remaining TTL. The
// table stays in use meanwhile. It does not write a record whose new bytes equal the stored ones.
// An encrypted record is always written. It leaves the keys of locks alone; see [Table].
//
// It works in batches, each of which commits together with the key progress of t.Store. So no
// record is changed twice, even if several replicas call Migrate at once. If it fails or the
// process dies, call it again. Once it has succeeded, further calls with that key change nothing.
// The key must lie outside the table. Migrate returns ErrInvalidArgument if another table has used it.
// It records the table in a second key, which is progress followed by a zero byte.
//
// Migrate never overwrites a concurrent write, and never brings back a deleted record. It assumes
// that whatever is written to the table after its start has the new form already, and may or may
// not pass such a record to change. So change must return a record of the new form as it is, and a
// table's migrations must run one after another. change must not have side effects, because it may
// be called again if its result was not stored. Let each write of your program apply change, also
// one that only concerns another field. Otherwise a busy record can keep its old form.
//
// Migrate stops at a record that cannot be decoded, or whose new form cannot be stored. If the call
// has stored batches before that, its error also matches ErrOutcomeUnknown. The next call stops at
// the same record, with OutcomeNotDone.
//
// Migrate returns ErrInvalidArgument if the table's Prefix ends in a letter or a digit, because
// the keys of another table could begin with it.
//
// If a table has no Prefix because it takes a whole Sub, migrate a table on the parent store, with
// the prefix of the Sub as its Prefix.
func (t Table[T]) Migrate(ctx context.Context, progress string, change func(T) T) error {
	return t.MigrateByKey(ctx, progress, ignoringKey(change))
}

func ignoringKey[T any](change func(T) T) func(string, T) (T, error) {
	if change == nil {
		return nil
	}
	return func(_ string, value T) (T, error) { return change(value), nil }
}

// MigrateByKey is like Migrate, but change also gets the record's key, and can fail. Its error stops the
// call, which wraps it and names the key. The next call goes on at the batch of that record.
func (t Table[T]) MigrateByKey(ctx context.Context, progress string, change func(key string, value T) (T, error)) error {
	target := migrationTarget[T]{newWrite: t.newWrite, replace: t.replace}
	m := migration[T]{records: t, target: target, progress: progress, change: change}
	return m.run(ctx)
}

// migrationTarget is the part of a migration that differs between a Table and an IndexedTable.
type migrationTarget[T any] struct {
	shared   []string // keys that replace reads for any record
	flags    flagKeys
	newWrite func(key string, value T) (*recordWrite[T], error)
	// replace stores records that exist.
	replace func(tx *Tx, writes ...*recordWrite[T]) error
	// otherConditions returns what must hold at the commit of tx, which replaces old, besides that
	// old is unchanged. It may be nil.
	otherConditions func(tx *Tx, old Item) ([]Compare, error)
}

func (t Table[T]) newWrite(key string, value T) (*recordWrite[T], error) {
	raw, err := t.encode(key, value)
	return &recordWrite[T]{key: key, raw: raw}, err
}

func (t Table[T]) replace(tx *Tx, writes ...*recordWrite[T]) error {
	for _, w := range writes {
		if err := tx.Set(t.Prefix+w.key, w.raw, WithLease(w.Lease)); err != nil {
			return err
		}
	}
	return nil
}

// A batch is far below the limits of a transaction, so that its records can grow.
const (
	migrateKeys  = 64
	migrateBytes = 256 << 10
)

// migration is one call of Migrate. The keys that its methods get include the table's Prefix.
type migration[T any] struct {
	records  Table[T]
	target   migrationTarget[T]
	progress string
	change   func(key string, value T) (T, error)

	reached  string                            // the value of the progress key
	unmoved  Compare                           // holds while the key has that value; each commit depends on it
	seen     Revision                          // at which the key had that value; no read may be older
	prepared map[recordVersion]*recordWrite[T] // the results of change since the last commit

	committed bool  // this call has stored a batch
	failure   error // of change. It ends the call, even if it looks like a conflict or follows a wrong guess
}

type recordVersion struct {
	key string
	rev Revision
}

func (m *migration[T]) validate() error {
	switch prefix := m.records.Prefix; {
	case m.change == nil:
		return invalid("Migrate needs a function that changes a record")
	case m.progress == "":
		return invalid(`Migrate needs a progress key, such as "migrations/1"`)
	case prefix == "":
		return invalid("the progress key %q would be a record, because the table has no Prefix; "+
			"if its Store is a Sub, migrate a table that has the parent store as its Store, and the Sub's prefix as its Prefix", m.progress)
	case strings.HasPrefix(m.progress, prefix):
		return invalid("the progress key %q lies inside the table; choose a key that does not begin with %q", m.progress, prefix)
	}
	return checkPrefixEnd("Migrate", m.records.Prefix)
}

func (m *migration[T]) run(ctx context.Context) error {
	if err := m.validate(); err != nil {
		return err
	}
	m.prepared = map[recordVersion]*recordWrite[T]{}
	if err := m.load(ctx, 0); err != nil || m.reached == migratedAll { // that is final, so a stale read will do
		return err
	}
	began, err := freshRevision(ctx, m.records.Store)
	if err != nil {
		return err
	}
	if err := m.load(ctx, began); err != nil {
		return err
	}
	w := newWalk(ctx, m.records.Store, m.rest(), began)
	w.Bytes = migrateBytes
	for n := migrateKeys; m.reached != migratedAll; {
		w.Rest = m.rest()
		w.AtLeast = m.seen
		batch, err := w.Next(n)
		if err == nil {
			err = m.step(ctx, batch.Items, batch.At)
		}
		err = cmp.Or(m.failure, err)
		switch {
		case err == nil:
			n = min(2*n, migrateKeys)
		case errors.Is(err, errMoved):
		case len(batch.Items) > 1 && blamesWrites(err) && m.failure == nil:
			n = len(batch.Items) / 2
		case !m.committed && OutcomeOf(err) == OutcomeNotDone:
			return err
		default:
			return withOutcome(err, OutcomeUnknown) // of the whole call, and not of its last batch
		}
	}
	return nil
}

// step migrates a batch that was read at rev. An empty batch ends the migration.
func (m *migration[T]) step(ctx context.Context, items []Item, rev Revision) error {
	if len(items) == 0 {
		_, err := m.commit(ctx, Txn{}, migratedAll)
		return err
	}
	keys := keysOf(items)
	reached := migratedUpTo + keys[len(keys)-1][len(m.records.Prefix):]
	if len(keys) == 1 {
		return m.alone(ctx, keys[0], reached)
	}
	if err := m.together(ctx, items, rev, reached); !errors.Is(err, ErrConflict) {
		return err
	}
	written, err := m.separately(ctx, keys, reached)
	if err == nil && len(written) > 0 { // a second attempt is cheap, and covers most writers that still use the old form
		_, err = m.separately(ctx, written, reached)
	}
	return err
}

// together migrates all items or none.
func (m *migration[T]) together(ctx context.Context, items []Item, rev Revision, reached string) error {
	g := &guessing{pinned: pinned{s: m.records.Store, rev: rev, fetched: make(map[string]Item, len(items))}, missed: m.target.shared}
	for _, item := range items {
		g.fetched[item.Key] = item
	}
	var tx *Tx
	err := m.resolve(ctx, g, func() error {
		tx = NewTx(ctx, g, TxLimits{})
		return m.rewrite(tx, keysOf(items)...)
	})
	if err == nil {
		_, err = m.commit(ctx, tx.Txn(), reached)
	}
	return err
}

// separately migrates each record that is not written before the commit, and returns the keys of
// those that it knows to have been written. The progress passes all records, so any other conflict
// must fail the whole transaction.
func (m *migration[T]) separately(ctx context.Context, keys []string, reached string) (written []string, err error) {
	g, err := newGuessing(ctx, m.records.Store, slices.Concat(m.target.shared, keys))
	if err != nil {
		return nil, err
	}
	var txn Txn
	err = m.resolve(ctx, g, func() error {
		txn = Txn{}
		for _, key := range keys {
			if err := m.nest(&txn, NewTx(ctx, g, TxLimits{}), key); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	m.target.flags.hoist(&txn)
	res, err := m.commit(ctx, txn, reached)
	for i, result := range res.Results {
		if result.Txn != nil && !result.Txn.Succeeded {
			written = append(written, keys[i])
		}
	}
	return written, err
}

// nest adds a step to txn that migrates a record unless the record has been written. tx must be
// new.
func (m *migration[T]) nest(txn *Txn, tx *Tx, key string) error {
	old, err := optional(tx.Get(key))
	if err != nil || old.Key == "" {
		txn.Then = append(txn.Then, TxnOp(Txn{}))
		return err
	}
	if err := m.rewrite(tx, key); err != nil {
		return err
	}
	txn.Then = append(txn.Then, TxnOp(Txn{If: []Compare{RevisionIs(key, old.ModRevision)}, Then: tx.Txn().Then}))
	if m.target.otherConditions == nil {
		return nil
	}
	others, err := m.target.otherConditions(tx, old)
	for _, c := range others {
		if !slices.ContainsFunc(txn.If, func(known Compare) bool { return known.Range == c.Range }) {
			txn.If = append(txn.If, c)
		}
	}
	return err
}

// alone migrates one record in an Update, whose errors cannot stem from inconsistent reads.
func (m *migration[T]) alone(ctx context.Context, key, reached string) error {
	c := contest{attempts: busyAttempts}
	var read Revision
	rev, err := m.records.Store.Update(ctx, func(tx *Tx) error {
		read = tx.Revision()
		if err := tx.Require(m.unmoved); err != nil {
			return err
		}
		lost, err := c.lost(tx, key)
		if err == nil && !lost {
			err = m.rewrite(tx, key)
		}
		if err == nil && m.reached == "" {
			err = tx.Set(m.ownerKey(), m.owner())
		}
		if err != nil {
			return err
		}
		return tx.Set(m.progress, []byte(reached))
	})
	if blamesWrites(err) && !errors.Is(err, ErrConflict) {
		return notDone("", fmt.Errorf("migrate record %.100q: %w", key[len(m.records.Prefix):], err))
	}
	return m.advance(ctx, reached, max(rev, read), err)
}

// rewrite changes those of the records that still exist. tx does not depend on a record that stays as it
// is, because later writes have the new form, too.
func (m *migration[T]) rewrite(tx *Tx, keys ...string) error {
	var writes []*recordWrite[T]
	for _, key := range keys {
		item, err := optional(tx.Get(key))
		if err != nil {
			return err
		}
		if item.Key == "" || mayBeLock(item) {
			continue
		}
		w, err := m.prepare(item)
		if err != nil {
			return err
		}
		if bytes.Equal(w.raw, item.Value) && m.changesNothing(tx, w) {
			delete(tx.keys, tx.prefix+key)
			continue
		}
		writes = append(writes, w)
	}
	return m.target.replace(tx, writes...)
}

// changesNothing reports whether the snapshot already has all that w would write. That includes index rows,
// which a record may lack. It works outside tx, where each read would take space in the log.
func (m *migration[T]) changesNothing(tx *Tx, w *recordWrite[T]) bool {
	trial := NewTx(tx.ctx, tx.from, TxLimits{}).Sub(tx.prefix)
	if m.target.replace(trial, w) != nil {
		return false // the real write reports the error
	}
	stored, err := NewReadTx(tx.ctx, tx.from).GetMany(slices.Collect(maps.Keys(trial.writes.byKey))...)
	return err == nil && maps.EqualFunc(trial.writes.byKey, stored, func(w txWrite, item Item) bool {
		return !w.delete && w.lease == item.Lease && bytes.Equal(w.value, item.Value)
	})
}

func (m *migration[T]) prepare(item Item) (*recordWrite[T], error) {
	version := recordVersion{item.Key, item.ModRevision}
	if w := m.prepared[version]; w != nil || m.failure != nil {
		return w, m.failure
	}
	item.Key = item.Key[len(m.records.Prefix):]
	item.Value = bytes.Clone(item.Value) // a Codec may pass these bytes on to change
	e, err := m.records.Decode(item, nil)
	if err != nil {
		return nil, err
	}
	value, err := m.change(item.Key, e.Value)
	if err != nil {
		m.failure = notDone("", fmt.Errorf("change record %.100q: %w", item.Key, err))
		return nil, m.failure
	}
	w, err := m.target.newWrite(item.Key, value)
	if err != nil {
		return nil, err
	}
	w.Lease = item.Lease
	w.raw = m.records.keepUnknown(item.Value, w.raw)
	m.prepared[version] = w
	return w, nil
}

// resolve is g.resolve, unless g has records that another call has migrated. That keeps change from
// getting its own results.
func (m *migration[T]) resolve(ctx context.Context, g *guessing, read func() error) error {
	if err := g.fetch(ctx); err != nil {
		return withOutcome(err, OutcomeNotDone)
	}
	newest := max(g.rev, m.seen)
	for _, item := range g.fetched {
		newest = max(newest, item.ModRevision)
	}
	if err := m.reload(ctx, newest); err != nil {
		return err
	}
	return g.resolve(ctx, read)
}
