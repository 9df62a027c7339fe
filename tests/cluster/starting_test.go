package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestAddVoterThatIsStarting adds a member a moment before it listens, as a script does that has
// just started it.
func TestAddVoterThatIsStarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 1)
		i := c.in.Add()
		m, added := c.in.At(i), make(chan error)
		go func() {
			_, err := c.DB(0).AddVoter(t.Context(), m.ID, m.Addr)
			added <- err
		}()
		<-time.After(electionTimeout / 3)
		c.Restart(i)
		if err := <-added; err != nil {
			t.Error(err)
		}
	})
}
