package kvtest

import (
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// TestFake runs the test suite on the fake itself.
func TestFake(t *testing.T) {
	sweep.Heavy(t)
	Run(t, func(*testing.T) kv.KV { return NewFake() })
}

func TestFakeLessor(t *testing.T) {
	sweep.Heavy(t)
	RunLessor(t, func(*testing.T) Leased { return NewFake() })
}

func TestFakeCluster(t *testing.T) {
	RunCluster(t, func(*testing.T) kv.Cluster { return NewFake() })
}
