package kv

import (
	"context"
	"strings"
)

// Migrate is like [Table.Migrate], and changes each record together with its index rows. It stops
// with a *UniqueError at a record whose new form has a unique value of another record. The key
// progress must also lie outside IndexPrefix.
//
// It skips an unchanged record only if a write would not change the indexes either. So it still
// writes a record that lacks a row, and it may write all records while an index lags or is not declared.
func (t IndexedTable[T]) Migrate(ctx context.Context, progress string, change func(T) T) error {
	return t.MigrateByKey(ctx, progress, ignoringKey(change))
}

// MigrateByKey is like Migrate, with a function as in [Table.MigrateByKey].
func (t IndexedTable[T]) MigrateByKey(ctx context.Context, progress string, change func(key string, value T) (T, error)) error {
	if err := t.validate(); err != nil {
		return err
	}
	if strings.HasPrefix(progress, t.indexPrefix()) {
		return invalid("the progress key %q lies among the table's indexes; choose a key that does not begin with %q", progress, t.indexPrefix())
	}
	target := migrationTarget[T]{
		shared:          []string{t.listKey()},
		flags:           t.isSweepFlag,
		newWrite:        func(key string, value T) (*recordWrite[T], error) { return t.newWrite(key, value, nil) },
		replace:         t.replace,
		otherConditions: t.otherConditions,
	}
	m := migration[T]{records: t.records(), target: target, progress: progress, change: change}
	return m.run(ctx)
}

func (t IndexedTable[T]) replace(tx *Tx, writes ...*recordWrite[T]) error {
	indexes, err := t.maintained(tx)
	for i := 0; i < len(writes) && err == nil; i++ {
		_, _, err = t.apply(tx, indexes, writes[i])
	}
	return err
}

// otherConditions leaves out the keys that each write of the record changes. Otherwise a busy
// record would fail its batch.
func (t IndexedTable[T]) otherConditions(tx *Tx, old Item) (conditions []Compare, err error) {
	indexes, err := t.maintained(tx)
	if err != nil {
		return nil, err
	}
	record := old.Key[len(t.Prefix):]
	implied := map[Range]bool{Key(old.Key): true}
	for _, x := range indexes.declared {
		// Only a write of the record creates a stale copy. If catchUp removes the copy, tx merely
		// deletes its rows again.
		implied[Key(t.stalePrefix(x.Name)+record)] = !x.Unique
	}
	for i, values := range t.oldValues(indexes.declared, old) {
		x := indexes.declared[i]
		for _, value := range values { // no other record can take these, once the index is ready
			row, _ := x.row(value, record)
			implied[Key(row)] = !x.lags
		}
	}
	for _, c := range tx.Txn().If {
		if !implied[c.Range] {
			conditions = append(conditions, c)
		}
	}
	return conditions, nil
}
