package recipes

import (
	"context"
	"time"

	"github.com/replkv/replkv"
)

// Allow reports whether user may make another request. Each user may make limit requests per
// window, across all processes. The window begins with the user's first request.
//
// Each request is a replicated write, even if it is refused. If that is too much, make each process add ten to the counter
// at a time, and then admit ten requests without calling the store.
func Allow(ctx context.Context, db replkv.KV, user string, limit int, window time.Duration) (ok bool, err error) {
	n, err := replkv.Add(ctx, db, "rate/"+user, 1, replkv.TTL(window)) // only the first request sets the TTL
	return err == nil && n <= int64(limit), err
}
