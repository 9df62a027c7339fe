package hint

import "reflect"

// IsClient reports whether store is a *client.Client itself. It goes by the type's name, because
// package client imports the callers, and a wrapper that embeds a client would inherit any method.
func IsClient(store any) bool {
	t := reflect.TypeOf(store)
	if t == nil || t.Kind() != reflect.Pointer || reflect.ValueOf(store).IsNil() {
		return false
	}
	return t.Elem().Name() == "Client" && t.Elem().PkgPath() == "github.com/replkv/replkv/client"
}
