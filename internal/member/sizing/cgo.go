//go:build cgo

package sizing

// engineQuarters is 0, because Pebble allocates its memtables and blocks with malloc.
const engineQuarters = 0
