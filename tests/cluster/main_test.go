package cluster_test

import (
	"runtime"
	"runtime/debug"
	"testing"
)

// These tests allocate much, so few collections save about a fifth of their time. But every engine
// that a test makes fail stays in memory with its disk, some gigabytes in all. So the space between
// collections comes from a fixed amount that is never touched, and only a little of it grows with
// the heap.
func TestMain(m *testing.M) {
	padding := make([]byte, 1<<30)
	debug.SetGCPercent(30)
	m.Run()
	runtime.KeepAlive(padding)
}
