package cluster_test

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// These tests have a small heap and allocate much, so fewer collections save about a fifth of their time.
	debug.SetGCPercent(400)
	m.Run()
}
