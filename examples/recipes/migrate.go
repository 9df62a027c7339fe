package recipes

import (
	"context"
	"errors"
	"strings"

	"github.com/replkv/replkv"
)

// Migrate calls change for each record of a table, and stores the result with the record's remaining TTL. The program can use
// the table meanwhile. Each batch commits together with the key progress, which must lie outside the table. So if Migrate fails
// or the process dies, call it again: each record is changed once. change may be called again if its batch conflicts.
// It also gets records that the program writes meanwhile. Once Migrate has succeeded, further calls change nothing.
func Migrate[T any](ctx context.Context, table replkv.Table[T], progress string, change func(T) T) error {
	for more := true; more; {
		_, err := table.Store.Update(ctx, func(tx *replkv.Tx) error {
			last, err := tx.Get(progress)
			if err != nil && !errors.Is(err, replkv.ErrNotFound) {
				return err
			}
			if more = false; string(last.Value) == "done" {
				return nil
			}
			rest, records, size := replkv.All(), table.In(tx), 0
			if key, ok := strings.CutPrefix(string(last.Value), "after "); ok {
				rest = rest.After(key)
			}
			reached := "done"
			for e, err := range records.Scan(rest, replkv.Limit(50)) {
				if err != nil {
					return err
				}
				if size += len(e.Item.Value); more && size > 256<<10 { // a transaction may write 1 MiB
					break
				}
				if err := records.Set(e.Key, change(e.Value), replkv.KeepLease()); err != nil {
					return err
				}
				more, reached = true, "after "+e.Key
			}
			return tx.Set(progress, []byte(reached))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
