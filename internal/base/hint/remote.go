package hint

import "context"

// This file marks the calls that the store's own services make for their clients. Such a
// client can ask another member, which the application's own handlers cannot.

type remoteKey struct{}

// MarkRemote returns a context for which Is returns true.
func MarkRemote(ctx context.Context) context.Context {
	return context.WithValue(ctx, remoteKey{}, true)
}

// IsRemote reports whether ctx belongs to the call of a remote client.
func IsRemote(ctx context.Context) bool { return ctx.Value(remoteKey{}) != nil }
