package system

import (
	"context"
	"errors"
	"net"
)

// A KV is one way to access a system. Its methods may be called concurrently. compare/waivers.go lists the systems
// that guarantee less than this.
type KV interface {
	// Set returns once a majority of the members have synced the write and it is visible to Get.
	Set(ctx context.Context, key string, value []byte) error
	// Get is linearizable. If the key does not exist, it returns either an error or nil.
	Get(ctx context.Context, key string) ([]byte, error)
}

// A System is a cluster of three members in this process, using TCP and a real disk. The one
// exception is command pebble, which uses a single store to measure the upper bound. Member i keeps
// all of its files in the directory returned by MemberDir.
type System interface {
	KV // accesses the leader without a network
	// GetAny is like Get, but reads on the member with the given number, which must be less than
	// Readers(). Member 0 is the leader.
	GetAny(ctx context.Context, member int, key string) ([]byte, error)
	Readers() int
	// Majority returns how many members must sync a write.
	Majority() int
	Close() error
}

// Remoter is a system with a client that uses TCP.
type Remoter interface {
	Remote() (KV, error)
}

// Observer is a system that reports additional values.
type Observer interface {
	// Observe starts counting. The function that it returns stops counting and returns the values.
	Observe() func() map[string]float64
}

// errMissing is returned if a key that was written in advance has no value, or a value of the wrong
// size.
var errMissing = errors.New("a key has no value, or a value of the wrong size")

// Members is the number of members in each cluster.
const Members = 3

// FreeAddrs returns loopback addresses that are currently free.
func FreeAddrs(n int) ([]string, error) {
	var out []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // keep all listeners open until the end, so that the addresses differ
		out = append(out, l.Addr().String())
	}
	return out, nil
}
