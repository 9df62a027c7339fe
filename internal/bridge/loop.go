package bridge

import (
	"context"

	"github.com/replkv/replkv/internal/base/readat"
)

// ContinuesBatch reports whether a Get with this context reads a further row for a call such as
// Find or Jobs. It is false for the first Get of each batch of rows, and for all other calls.
func ContinuesBatch(ctx context.Context) bool {
	loop := readat.LoopOf(ctx)
	return loop != nil && loop.PastFirstKey()
}
