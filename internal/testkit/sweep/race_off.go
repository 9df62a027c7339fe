//go:build !race

package sweep

// Race reports whether the race detector is on.
const Race = false
