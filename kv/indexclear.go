package kv

import "context"

// Clear deletes all records, however many there are. It works in batches, and deletes each record with its index rows in one
// transaction. The table keeps its list of indexes. Records that are written while Clear runs may survive. If it fails, call it again.
func (t IndexedTable[T]) Clear(ctx context.Context) error {
	if err := t.validate(); err != nil {
		return err
	}
	err := inBatches(ctx, t.Store, All().under(t.Prefix), func(keys []string) error {
		if len(keys) == 1 { // Delete also copes with a record that has too many rows
			_, err := t.Delete(ctx, keys[0][len(t.Prefix):])
			return err
		}
		return updateMany(ctx, t.Store, len(keys), append([]string{t.listKey()}, keys...), func(tx *Tx) error {
			indexes, err := t.maintained(tx)
			for i := 0; i < len(keys) && err == nil; i++ {
				_, _, err = t.apply(tx, indexes, &recordWrite[T]{key: keys[i][len(t.Prefix):], delete: true})
			}
			return err
		})
	})
	var listed []enlisted[T]
	if err == nil {
		err = t.Store.View(ctx, func(tx *ReadTx) error {
			l, err := t.readList(tx)
			if err == nil && !l.fresh {
				listed, err = t.enlistedIn(tx, l)
			}
			return err
		})
	}
	if err == nil { // the rows of such records, and of those that could not be decoded, are left
		err = t.check(ctx, listed, true, func(IndexProblem) bool { return true })
	}
	if err != nil {
		return withOutcome(err, OutcomeUnknown) // of the whole call, and not of its last batch
	}
	return nil
}
