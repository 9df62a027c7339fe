package recipes

import (
	"context"

	"github.com/replkv/replkv"
)

// Migrate calls change for each record of a table, and stores the result. See
// [replkv.Table.Migrate], which also continues from the key progress of a program that has its own
// copy of this recipe.
func Migrate[T any](ctx context.Context, table replkv.Table[T], progress string, change func(T) T) error {
	return table.Migrate(ctx, progress, change)
}
