package readat

import (
	"context"
	"slices"
	"strings"
)

type floorKey struct{}

type floor struct {
	revision int64
	keys     []string
}

// WithFloor returns the context for a GetMany of keys that may read any state which includes
// revision. The store need not confirm that its state is the newest.
func WithFloor(ctx context.Context, revision int64, keys []string) context.Context {
	return context.WithValue(ctx, floorKey{}, &floor{revision, keys})
}

// Floor returns the revision that a GetMany of keys must include, or 0 if it must be linearizable.
// That is so for other keys that a wrapper reads with the same context, such as its list of rights.
func Floor(ctx context.Context, keys []string) int64 {
	f, ok := ctx.Value(floorKey{}).(*floor)
	if !ok || len(keys) == 0 {
		return 0
	}
	// A wrapper may leave out the keys that it has cached, but is unlikely to change the order.
	rest := f.keys
	for _, key := range keys {
		i := slices.IndexFunc(rest, func(meant string) bool { return strings.HasSuffix(key, meant) })
		if i < 0 {
			return 0
		}
		rest = rest[i+1:]
	}
	return f.revision
}
