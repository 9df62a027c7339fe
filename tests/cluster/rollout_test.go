package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// These tests act on a replica's answers at once, as an orchestrator does.

func (c *Cluster) passesReadyz(i int) bool {
	w := httptest.NewRecorder()
	c.DB(i).HealthHandler().ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
	return w.Code == http.StatusOK
}

// surge starts a new replica, and returns at the first moment at which it is ready.
func (c *Cluster) surge() int {
	c.t.Helper()
	i := c.deploy(c.in.Add())
	c.watch("the new replica to be ready", func() bool { return c.passesReadyz(i) })
	return i
}

// kill ends members for good. The name still resolves to them.
func (c *Cluster) kill(members ...int) {
	for _, i := range members {
		c.Crash(i)
		c.in.At(i).Out = true
	}
}

func TestRolloutWithoutShutdown(t *testing.T) {
	sweep.Heavy(t)
	replicas(t, 3, func(t *testing.T, c *Cluster) {
		for old := range 3 {
			i := c.surge()
			c.kill(old)
			c.writes(i, fmt.Sprint("after ", old))
		}
		c.settles(5, "m3 m4 m5")
		c.finds(3, "first", "after 0", "after 2")
	})
}

func TestOnlyNewReplicasWaitForTheVoters(t *testing.T) {
	replicas(t, 3, func(t *testing.T, c *Cluster) {
		c.Lead(0)
		early := c.surge()
		c.Crash(2)
		late := c.deploy(c.in.Add())
		c.says(late, "is joining and not ready, so the next replica must not be stopped yet")
		c.writes(late, "it serves calls")
		if c.passesReadyz(late) || !c.passesReadyz(early) || !c.passesReadyz(1) {
			t.Error("with a voter down, only the newest replica must fail the probe")
		}
		c.Crash(early)
		c.Restart(early)
		c.writes(early, "after a restart")
		if !c.passesReadyz(early) {
			t.Error("a replica that has been ready is held again")
		}
		c.Restart(2)
		c.watch("the gate to open", func() bool { return c.passesReadyz(late) })
	})
}

func TestShutdownKeepsTheQuorum(t *testing.T) {
	for name, succeeded := range map[string]bool{"until a successor votes": true, "in vain": false} {
		t.Run(name, func(t *testing.T) {
			diskless(t, true, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
				c.Lead(0)
				c.retire(2) // the others keep the quorum
				last := c.DB(1)
				began := time.Now()
				stopped := make(chan error, 1)
				go func() { stopped <- last.Shutdown(context.Background()) }()
				c.says(1, "is shutting down")
				if c.passesReadyz(1) {
					t.Error("a stopping member is ready")
				}
				c.writes(0, "meanwhile")
				if succeeded {
					c.deploy(c.in.Add())
					c.deploy(c.in.Add())
				}
				err, took := <-stopped, time.Since(began)
				c.in.At(1).Down, c.in.At(1).Out = true, true
				if !succeeded {
					c.kill(0)
					if !errors.Is(err, replkv.ErrNoSuccessor) || took < 25*time.Second || took > 30*time.Second {
						t.Errorf("Shutdown without a successor took %v and returned %v, want ErrNoSuccessor after 25s to 30s",
							took, err)
					}
					return
				}
				if c.writes(0, "afterwards"); err != nil || took > 20*time.Second {
					t.Errorf("Shutdown with a successor took %v and returned %v, want nil within 20s", took, err)
				}
			})
		})
	}
}

func TestGoodbyeEndsTheWaitForAVoter(t *testing.T) {
	replicas(t, 3, func(t *testing.T, c *Cluster) {
		c.Lead(0)
		c.Stop(2) // the name still resolves to it
		c.in.At(2).Out = true
		began, i := time.Now(), c.deploy(c.in.Add())
		if c.watch("the spare to vote", func() bool { return c.voter(0, i) }); time.Since(began) > silence/2 {
			t.Errorf("it took %v", time.Since(began))
		}
	})
}

func TestSpareReplacesVoterThatNeverKeepsUp(t *testing.T) {
	replicas(t, 4, func(t *testing.T, c *Cluster) {
		c.settles(0, "m0 m1 m2 (m3)")
		c.Lead(0)
		for round := 0; c.seats(0) != "m0 m1 (m2) m3"; round++ {
			if round == 10 {
				t.Fatalf("the members are %s", c.seats(0))
			}
			c.Partition([]int{0, 1, 3})
			time.Sleep(silence / 3)
			c.writes(0, fmt.Sprint(round))
			c.Heal()
			c.watch("m2 to answer", func() bool { return c.DB(2).Status().Revision == c.DB(0).Status().Revision })
		}
	})
}

func TestRetiredSpareIsRemovedDespiteLeaderChanges(t *testing.T) {
	replicas(t, 4, func(t *testing.T, c *Cluster) {
		c.settles(0, "m0 m1 m2 (m3)")
		c.kill(3)
		for round := 0; c.seats(0) != "m0 m1 m2"; round++ {
			if round == 8 {
				t.Fatalf("the members are %s", c.seats(0))
			}
			c.Lead(round % 3)
			time.Sleep(silence / 2)
		}
	})
}

func TestVotesSpreadOverZones(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := assembleReplicas(t, 5)
		c.config = func(i int, cfg *replkv.Config) { cfg.Zone = []string{"a", "a", "b", "b", "c"}[i] }
		for i := range 4 {
			c.deploy(i)
		}
		c.WaitReady()
		c.Lead(0)
		c.settles(0, "m0 m1 m2 (m3)")         // two zones permit nothing better
		c.in.Delay(0, 4, 20*time.Millisecond) // otherwise m4 could join and get its vote in the same instant
		c.deploy(4)
		c.says(0, "one zone")
		c.settles(0, "m0 (m1) m2 (m3) m4")
	})
}

func TestMoreVotersWithoutWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := assembleReplicas(t, 5)
		for i := range 5 {
			c.in.Registry.List(c.in.At(i).Addr, true)
		}
		if err := c.in.Start(); err != nil {
			t.Fatal(err)
		}
		c.config = func(_ int, cfg *replkv.Config) { cfg.Voters = 5 }
		for i := range 5 {
			c.Stop(i)
			c.Restart(i)
			c.watch("the restarted replica to be ready", func() bool { return c.passesReadyz(i) })
		}
		c.settles(0, "m0 m1 m2 m3 m4")
	})
}

// TestScaleToZeroAndBack stops five replicas at once, and starts three of them again. That works
// only if none of the three has given its vote to the other two.
func TestScaleToZeroAndBack(t *testing.T) {
	replicas(t, 5, func(t *testing.T, c *Cluster) {
		c.settles(0, "m0 m1 m2 (m3) (m4)")
		c.retire(0, 1, 2, 3, 4)
		for i := range 3 {
			c.in.At(c.deploy(i)).Out = false
		}
		c.settles(0, "m0 m1 m2")
		c.finds(0, "first")
	})
}

func TestSpareKnowsThatTheQuorumIsLost(t *testing.T) {
	replicas(t, 4, func(t *testing.T, c *Cluster) {
		c.settles(3, "m0 m1 m2 (m3)")
		c.Partition([]int{0, 1, 2}) // the spare must not see that the address of m2 is free
		i := c.in.Add()
		c.kill(0, 1, 2)
		c.in.At(i).Addr = "m2:1"
		c.Restart(i)
		c.Heal()
		c.says(3, "0 of 3 voters")
		c.kill(3, i)
	})
}

func TestRestoredClusterWaitsForItsVoters(t *testing.T) {
	diskless(t, false, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		c.loseDisks(0, 1, 2)
		c.says(0, "no sign of life")
		c.Crash(1)
		c.Crash(2)
		for range 2 {
			time.Sleep(cluster.Timeout)
			c.says(0, "accepts writes once 3 members vote")
			ctx, cancel := context.WithTimeout(t.Context(), silence)
			_, err := c.DB(0).Set(ctx, "early", nil)
			if cancel(); err == nil || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
				t.Fatalf("a write to the only voter: %v", err)
			}
			c.Crash(0)
			c.Restart(0)
		}
		c.Restart(1)
		c.Restart(2)
		c.settles(0, "m0 m1 m2")
		c.writes(0, "k")
	})
}

func TestRestartDoesNotMakeANewReplicaReady(t *testing.T) {
	sweep.Heavy(t)
	replicas(t, 3, func(t *testing.T, c *Cluster) {
		c.Lead(2)
		i := c.deploy(c.in.Add())
		c.settles(i, "m0 m1 m2 (m3)") // but no probe has seen that
		c.kill(0)
		if c.passesReadyz(i) {
			t.Fatal("it is ready, although a voter is dead")
		}
		c.Crash(i)
		c.Restart(i)
		c.watch("the new replica to be ready", func() bool { return c.passesReadyz(i) })
		c.kill(1)
		c.writes(2, "k")
	})
}

func TestShutdownKeepsTheQuorumDuringAnElection(t *testing.T) {
	diskless(t, true, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		c.Lead(0)
		c.Delay(1, 2, 20*time.Millisecond) // without a delay, an election may begin and end between two looks
		c.Delay(2, 1, 20*time.Millisecond)
		c.kill(0)
		i := 1
		c.watch("an election", func() bool { i = 3 - i; return c.DB(i).Status().LeaderID == "" })
		if err := c.in.Stop(i); !errors.Is(err, replkv.ErrNoSuccessor) {
			t.Errorf("Shutdown has left one voter behind, and returned %v", err)
		}
		c.Restart(i)
	})
}

func TestStopOfAllIsQuick(t *testing.T) {
	diskless(t, true, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		c.Lead(0)
		var stops sync.WaitGroup
		for i := range 3 {
			stops.Go(func() {
				began := time.Now()
				if err := c.in.Stop(i); err != nil || time.Since(began) > 2*time.Second {
					t.Errorf("member %d, after %v: %v", i, time.Since(began), err)
				}
			})
			time.Sleep(50 * time.Millisecond)
		}
		stops.Wait()
	})
}

// TestShutdownWithoutALeaderWaitsForSlowAnswers leaves two voters that need each other, and answer
// late.
func TestShutdownWithoutALeaderWaitsForSlowAnswers(t *testing.T) {
	diskless(t, true, func(t *testing.T, c *Cluster, _ *membucket.Bucket) {
		c.Lead(0)
		c.Delay(1, 2, 300*time.Millisecond)
		c.Delay(2, 1, 300*time.Millisecond)
		c.kill(0)
		i := 1
		c.watch("an election", func() bool { i = 3 - i; return c.DB(i).Status().LeaderID == "" })
		if err := c.in.Stop(i); !errors.Is(err, replkv.ErrNoSuccessor) {
			t.Errorf("Shutdown has left one voter behind, and returned %v, want ErrNoSuccessor", err)
		}
		c.Heal()
		c.Restart(i)
	})
}
