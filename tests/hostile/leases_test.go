//go:build full && linux

package hostile

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// A client asks for a lease that lasts for centuries, and then for more leases than any client
// needs.
func TestAllLeases(t *testing.T) {
	c := start(t)
	if _, err := replkvv1.NewLeaseClient(c.dial(0)).Grant(t.Context(), &replkvv1.GrantRequest{TtlMs: 9e12}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a lease of 285 years: %v", err)
	}
	c.survives(bounds{memory: 300, files: 20, usual: time.Second}, func() {
		c.grant(110_000)
		// Every call returns all leases.
		leases := replkvv1.NewLeaseClient(c.dial(0))
		together(200, func(int) {
			s, err := leases.Leases(t.Context(), &replkvv1.LeasesRequest{})
			for err == nil {
				_, err = s.Recv()
			}
		})
	})
}

// grant creates n leases with a TTL of one day.
func (c *cluster) grant(n int) {
	c.t.Helper()
	w := c.session(0)
	for i := 0; i < n; {
		var ops []*replkvv1.WriteOperation
		for ; i < n && len(ops) < 4096; i++ {
			ops = append(ops, &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Grant{Grant: &replkvv1.GrantRequest{Id: int64(i + 1), TtlMs: 86_400_000}}})
		}
		if res, err := w.write(ops...); err != nil || len(res.GetResults()[0].GetError()) > 0 {
			c.t.Errorf("after %d leases: %s, %v", i, res.GetResults()[0].GetError(), err)
			return
		}
	}
}
