package recipes

import (
	"context"
	"time"

	"github.com/replkv/replkv"
)

// Allow reports whether user may make another request. Each user may make limit requests per
// window, across all processes. The window begins with the user's first request.
func Allow(ctx context.Context, db replkv.KV, user string, limit int, window time.Duration) (ok bool, err error) {
	n, err := replkv.Add(ctx, db, "rate/"+user, 1, replkv.TTL(window)) // only the first request sets the TTL
	return err == nil && n <= int64(limit), err
}
