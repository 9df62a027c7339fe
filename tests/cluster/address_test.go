package cluster_test

import (
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/testkit/cluster"
)

// TestOddAddressesAreDialed uses accepted addresses that look like URLs, or have characters that
// mean something in a URL. Config.Dial must get them unchanged.
func TestOddAddressesAreDialed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addrs := []string{"[fe80::1%eth0]:1", "[fe80::2%25]:1", "unix:1", "_a.b.:007", "/run/../a+b.sock:@c"}
		c := cluster.New(len(addrs))
		for i, addr := range addrs {
			c.Members[i].Addr = addr
		}
		if err := c.Start(); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
