package hint

import "reflect"

// A Handle marks one of replkv's own stores, as opposed to an application's wrapper or fake. DB,
// Reader and Client each embed one as their first field. Packages kv and kvimpl lie below those
// types, and cannot name them.
type Handle struct {
	local Local // nil in a client
}

// Local knows the cluster of a store with a directory.
type Local interface {
	// Cluster returns the ID of the cluster, which is zero while the store has none.
	Cluster() [16]byte
}

// LocalHandle returns the Handle of a store with a directory. The zero Handle is that of a client.
func LocalHandle(l Local) Handle { return Handle{l} }

func (h *Handle) handle() *Handle { return h }

// handleOf returns nil unless store itself has a Handle. A wrapper that embeds a store inherits the
// method, but has another first field.
func handleOf(store any) *Handle {
	holder, ok := store.(interface{ handle() *Handle })
	if !ok {
		return nil
	}
	fields := reflect.Indirect(reflect.ValueOf(store))
	if fields.Kind() != reflect.Struct || fields.Field(0).Type() != reflect.TypeFor[Handle]() {
		return nil
	}
	return holder.handle()
}

// IsClient reports whether store is a *client.Client itself.
func IsClient(store any) bool {
	h := handleOf(store)
	return h != nil && h.local == nil
}

// ClusterOf returns the ID of the cluster of a DB or a Reader, and zero for a client. own is false
// for any other store.
func ClusterOf(store any) (cluster [16]byte, own bool) {
	h := handleOf(store)
	if h == nil || h.local == nil {
		return cluster, h != nil
	}
	return h.local.Cluster(), true
}
