package failover

import (
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestPauses logs the table of bench/README.md in an exhaustive run.
func TestPauses(t *testing.T) {
	sweep.Heavy(t)
	const fast = electionTimeout / 4
	for _, test := range []struct {
		name   string
		fault  fault
		median time.Duration
	}{
		{"kill", kill, fast},
		{"Close", closeStore, fast},
		{"Shutdown", shutDown, fast},
		{"silence", vanish, electionTimeout * 3 / 2},
		{"rejected port", rejectPort, fast},
	} {
		for _, voters := range []int{3, 5} {
			for _, writes := range sweep.Size([]bool{true}, []bool{false, true}) {
				t.Run(fmt.Sprintf("%s, %d voters, writes: %v", test.name, voters, writes), func(t *testing.T) {
					withCluster(t, voters, func(b *testbed) {
						var pauses []time.Duration
						for range sweep.Size(5, 50) {
							leader, stop := b.leader(), func() {}
							if writes {
								stop = b.write(leader)
							}
							pause, _ := b.failOver(leader, test.fault)
							pauses = append(pauses, pause)
							stop()
							b.repair()
						}
						median, longest := medianAndLongest(pauses)
						if t.Logf("median %v, longest %v", median, longest); median > test.median {
							t.Errorf("the median is above %v", test.median)
						}
					})
				})
			}
		}
	}
}

// TestOneElectionInAPeak loses the leader while each goroutine waits 150 ms for a processor.
func TestOneElectionInAPeak(t *testing.T) {
	sweep.Heavy(t)
	for _, test := range []struct {
		name   string
		voters int
		fault  fault
	}{{"silence", 3, vanish}, {"a proxy", 3, killBehindProxy}, {"five voters", 5, vanish}} {
		t.Run(test.name, func(t *testing.T) {
			withCluster(t, test.voters, func(b *testbed) {
				rounds := sweep.Size(5, 50)
				repeated := 0
				lost := 0
				var pauses []time.Duration
				for range rounds {
					leader := b.leader()
					lock, err := concurrency.Acquire(b.t.Context(), b.DB((leader+1)%b.Len()), "lock", concurrency.LockConfig{})
					b.check(err)
					b.setLatency(150 * time.Millisecond)
					time.Sleep(5 * electionTimeout)
					pause, terms := b.failOver(leader, test.fault)
					if pauses = append(pauses, pause); terms > 1 {
						repeated++
					}
					if b.setLatency(0); lock.Release(b.t.Context()) != nil {
						lost++
					}
					b.repair()
					time.Sleep(4 * electionTimeout) // the members forget the peak
				}
				median, longest := medianAndLongest(pauses)
				t.Logf("median %v, longest %v; %d of %d needed a second election, and %d lost the lock", median, longest, repeated, rounds, lost)
				if most := max(2, rounds/10); repeated > most || lost > most {
					t.Errorf("want at most %d of each", most)
				}
			})
		})
	}
}

// TestFirewalledLeaderStaysDeposed keeps the port closed while the former leader runs on.
func TestFirewalledLeaderStaysDeposed(t *testing.T) {
	withCluster(t, 3, func(b *testbed) {
		leader := b.leader()
		defer b.write(leader)()
		b.failOver(leader, rejectPort)
		follower := b.DB((leader + 1) % 3)
		term := follower.Status().Term
		if time.Sleep(10 * electionTimeout); follower.Status().Term != term {
			b.t.Errorf("there were %d more elections", follower.Status().Term-term)
		}
	})
}
