package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	waitsPerPath = 2 // one in the sender, and one in the receiver
	maxPeak      = 12 * time.Second
	lastingPeak  = 24 // in election timeouts
)

// lateness is the fault "every member is late": the application keeps all processors busy. A
// goroutine never waits for a processor in virtual time, so the network and the disks add those
// waits instead. Its peaks have their own schedule, and so overlap with the faults of any profile.
type lateness struct {
	n       *nemesis
	rng     *rand.Rand
	current atomic.Int64                // see latency
	delays  map[[2]string]time.Duration // of each path between hosts, without the latencies
	ended   bool
}

// latency returns how long a goroutine waits for a processor.
func (l *lateness) latency() time.Duration { return time.Duration(l.current.Load()) }

func (l *lateness) setLatency(latency time.Duration) {
	l.current.Store(int64(latency))
	for path, delay := range l.delays {
		l.setDelay(path[0], path[1], delay)
	}
}

// setDelay sets the delay that a path has outside of peaks.
func (l *lateness) setDelay(from, to string, delay time.Duration) {
	l.delays[[2]string{from, to}] = delay
	l.n.c.Net.Delay(from, to, delay+waitsPerPath*l.latency())
}

func (l *lateness) between(least, most time.Duration) time.Duration {
	return least + time.Duration(l.rng.Int64N(int64(most-least)))
}

func (l *lateness) beginPeak() {
	l.setLatency(l.between(l.n.r.plan.election/16, l.n.r.plan.election/2))
	l.n.note("every member is late: %v for a processor", l.latency())
}

func (l *lateness) endPeak() {
	l.setLatency(0)
	l.n.note("the members are no longer late")
}

// schedule plans the next peak.
func (l *lateness) schedule() {
	if !l.n.r.plan.late {
		return
	}
	l.later(func() {
		if l.ended {
			return
		}
		l.beginPeak()
		l.n.r.count(countPeaks)
		l.later(func() {
			l.endPeak()
			l.schedule()
		})
	})
}

func (l *lateness) later(do func()) {
	l.n.pending = append(l.n.pending, undo{time.Now().Add(l.between(2*time.Second, maxPeak)), "", do})
}

// end ends the current peak, and prevents those that are planned.
func (l *lateness) end() {
	l.ended = true
	l.setLatency(0)
}

// checkAlone gives a healthy cluster a lasting peak without any other fault. Every member must keep
// applying writes, and neither the peak nor its end may cause an election.
func (l *lateness) checkAlone() {
	n, election := l.n, l.n.r.plan.election
	time.Sleep(calm * election)
	ctx, cancel := context.WithTimeout(context.Background(), lastingPeak*election)
	defer cancel()
	l.beginPeak()
	var wg sync.WaitGroup
	for _, i := range n.c.Up() {
		db := n.c.DB(i)
		before := db.Status()
		wg.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, election) {
				_, _ = db.Set(ctx, "peak", nil) // it may miss WriteDeadline, which a peak does not extend
			}
		})
		wg.Go(func() {
			time.Sleep(lastingPeak * election / 2)
			halfway := db.Status().Revision
			<-ctx.Done()
			if db.Status().Revision == halfway {
				n.r.fail("every member is late: %s applied no write in the second half of the peak", before.ID)
			}
			time.Sleep(calm * election)
			if term := db.Status().Term; term != before.Term {
				n.r.fail("every member is late: the term of %s rose from %d to %d without another fault", before.ID, before.Term, term)
			}
		})
	}
	<-ctx.Done()
	l.endPeak()
	wg.Wait()
	n.r.count(countLastingPeaks)
}
