package replkvtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// In a synctest bubble, elections, timeouts and deadlines run in virtual time, so a minute in the
// life of a cluster takes only a moment.
func ExampleNewCluster_synctest() {
	_ = func(t *testing.T) { // func TestFailover(t *testing.T)
		synctest.Test(t, func(t *testing.T) {
			c := replkvtest.NewCluster(t, 3)
			leader := c.Leader()
			if _, err := c.DB(leader).Set(t.Context(), "k", []byte("v")); err != nil {
				t.Fatal(err)
			}
			c.Crash(leader)
			time.Sleep(time.Minute) // virtual time
			if _, err := c.DB((leader+1)%3).Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			c.Restart(leader)
		})
	}
}

// A test that looks at a member's local state first waits for the cluster to come to rest.
func ExampleCluster_Quiesce() {
	_ = func(t *testing.T) { // func TestFollower(t *testing.T)
		c := replkvtest.NewCluster(t, 3)
		c.Lead(0)
		if _, err := c.DB(0).Set(t.Context(), "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
		c.Quiesce()
		item, err := c.DB(2).Get(t.Context(), "k", replkv.Local()) // finds the key
		if err != nil || string(item.Value) != "v" {
			t.Fatal(item, err)
		}
	}
}

// Most tests need only a single-member store.
func ExampleOpen() {
	_ = func(t *testing.T) { // func TestMyService(t *testing.T)
		db := replkvtest.Open(t) // closed and checked at the end of the test
		if _, err := db.Set(t.Context(), "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
	}
}
