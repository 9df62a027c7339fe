package cluster_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestLateExpiryDegrades lets many keys end together, while each entry takes seconds to commit.
func TestLateExpiryDegrades(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, patient(30*time.Second))
		c.Lead(0)
		for i := range 32 { // so that the delay outlasts the pause between two probes of a follower
			var txn replkv.Txn
			for j := range 1000 {
				op := replkv.SetOp(fmt.Sprint(i, "/", j), nil)
				op.TTL = time.Minute
				txn.Then = append(txn.Then, op)
			}
			_, err := c.DB(0).Txn(t.Context(), txn)
			noErrors(t, err)
		}
		c.Delay(0, 1, 4*time.Second)
		c.Delay(0, 2, 4*time.Second)
		time.Sleep(time.Minute + 50*time.Second)
		if s := c.DB(0).Status(); s.ExpiryDelay.Round(10*time.Second) != 50*time.Second || s.Health.State != replkv.Healthy {
			t.Fatalf("after 50 s, the delay is %v, and the leader is %v", s.ExpiryDelay, s.Health)
		}
		for i := range 3 {
			c.wait("a verdict on the delay", func() bool { return c.DB(i).Status().Health.Cause == replkv.CauseLeases })
			if h := c.DB(i).Status().Health; h.State != replkv.Degraded || !strings.HasSuffix(h.Link, "#keys-expire-late") {
				t.Errorf("member %d: %#v", i, h)
			}
			answer := httptest.NewRecorder()
			c.DB(i).HealthHandler().ServeHTTP(answer, httptest.NewRequest("GET", "/readyz", nil))
			if answer.Code != http.StatusOK || !strings.Contains(answer.Body.String(), "late") {
				t.Errorf("/readyz of member %d: %d, %s", i, answer.Code, answer.Body)
			}
		}
		c.Delay(0, 1, 0)
		c.Delay(0, 2, 0)
		for i := range 3 {
			c.wait("the end of the backlog", func() bool {
				s := c.DB(i).Status()
				return s.Leases == 0 && s.ExpiryDelay == 0 && s.Health.State == replkv.Healthy
			})
		}
	})
}
