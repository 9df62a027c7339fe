package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
)

// The protocol rounds such a MaxStaleness to 0, which it cannot tell from none.
func TestAtLeastBesideATinyMaxStaleness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, slow)
		c.Lead(0)
		remote, tiny := c.Client(1), replkv.MaxStaleness(time.Microsecond)
		before := c.revision(1)
		c.Delay(0, 1, 50*time.Millisecond)
		c.writes(0, "recent")
		noErrors(t, errorOf(remote.Get(t.Context(), "recent", replkv.AtLeast(before), tiny)))

		time.AfterFunc(time.Second, func() { c.writes(0, "future") })
		noErrors(t, errorOf(remote.Get(t.Context(), "future", replkv.AtLeast(before+2), tiny)))
	})
}
