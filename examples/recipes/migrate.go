package recipes

import (
	"context"
	"errors"

	"github.com/replkv/replkv"
)

// Migrate calls change for each record of a table, and stores the result with the record's remaining TTL. The program can use
// the table meanwhile. Each batch commits together with the key progress, which must lie outside the table. So if Migrate fails
// or the process dies, call it again: each record is changed once. change may be called again if its batch conflicts.
func Migrate[T any](ctx context.Context, table replkv.Table[T], progress string, change func(T) T) error {
	for more := true; more; {
		_, err := table.Store.Update(ctx, func(tx *replkv.Tx) error {
			last, err := tx.Get(progress)
			if err != nil && !errors.Is(err, replkv.ErrNotFound) {
				return err
			}
			records, size := table.In(tx), 0
			more = false
			for e, err := range records.Scan(replkv.All().After(string(last.Value)), replkv.Limit(50)) {
				if err != nil {
					return err
				}
				if size += len(e.Item.Value); more && size > 256<<10 { // a transaction may write 1 MiB
					break
				}
				if err := errors.Join(records.Set(e.Key, change(e.Value), replkv.KeepLease()), tx.Set(progress, []byte(e.Key))); err != nil {
					return err
				}
				more = true
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
