// Package remote marks the calls that the store's own services make for their clients. Such a
// client can ask another member, which the application's own handlers cannot. The package
// also has the error in which a client reports why the member has kept a call waiting.
package remote

import "context"

type key struct{}

// Mark returns a context for which Is returns true.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Is reports whether ctx belongs to the call of a remote client.
func Is(ctx context.Context) bool { return ctx.Value(key{}) != nil }
