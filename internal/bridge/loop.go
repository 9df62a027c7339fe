package bridge

import (
	"context"

	"github.com/replkv/replkv/internal/base/readat"
)

// ContinuesBatch reports whether the Get of key with this context reads a further row for a call
// such as Find or Jobs. It is false for the first Get of each batch of rows, and for all other
// calls.
func ContinuesBatch(ctx context.Context, key string) bool {
	loop := readat.LoopOf(ctx)
	return loop != nil && loop.IsLaterKey(key)
}
