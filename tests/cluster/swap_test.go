package cluster_test

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// racyMove is why addresses do not change under the race detector. raft v1.7.3 reads a follower's
// ID while it replaces the follower's entry to change its address (updateLastAppended, without
// peerLock). The race is harmless, because both entries have the same ID.
const racyMove = "raft has a harmless data race when an address changes"

func TestSwappedAddressesAreStored(t *testing.T) {
	if sweep.Race {
		t.Skip(racyMove)
	}
	for _, order := range [][]int{{1, 0, 2}, {1, 2, 0}} {
		synctest.Test(t, func(t *testing.T) {
			c := NewCluster(t, 3)
			addrs := []string{"m0:1", "m1:1", "m2:1"}
			var want []replkv.Member
			for i, at := range order {
				c.Crash(i)
				want = append(want, replkv.Member{ID: c.in.Members[i].ID, Addr: addrs[at]})
			}
			for i, m := range want {
				c.Move(i, m.Addr)
			}
			for i := range want {
				c.Restart(i)
			}
			c.wait("the new addresses", func() bool {
				table, err := c.DB(0).Members(t.Context())
				return err == nil && slices.Equal(table.Members, want)
			})
		})
	}
}

// TestStaleNames lets each member's name lead to another member for a while. Those connections stay
// open, but must not be used once the names are right.
func TestStaleNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stale atomic.Bool
		wrong := map[string]string{"m0:1": "m1:1", "m1:1": "m2:1", "m2:1": "m0:1"}
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if stale.Load() {
					addr = wrong[addr]
				}
				return dial(ctx, addr)
			}
		}))
		stale.Store(true)
		for i := range 3 {
			c.Crash(i)
		}
		for i := range 3 {
			c.Restart(i)
		}
		time.Sleep(4 * time.Second)
		stale.Store(false)
		began := time.Now()
		c.WaitReady()
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the cluster took %v to recover", took)
		}
	})
}
