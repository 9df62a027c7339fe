//go:build !cgo

package sizing

// engineQuarters is Pebble's share of the cache, which it allocates on the Go heap.
const engineQuarters = 1
