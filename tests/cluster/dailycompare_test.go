package cluster_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/transport/peerpb"
)

// scrubDay is the ScrubInterval of these tests. It is short, because idle members keep exchanging
// heartbeats.
const scrubDay = time.Minute

// daily is a cluster whose members were started together, and scrub once a day.
type daily struct {
	*Cluster
	walks atomic.Int32 // how often a member has been asked by another for the first slice of its items
	stuck atomic.Int32 // 1 + the member whose next request for a slice waits until release is closed
	// release is closed when the test ends.
	release chan struct{}
}

func newDaily(t *testing.T, members int) *daily {
	d := &daily{release: make(chan struct{})}
	d.Cluster = NewCluster(t, members, patient(time.Second), WithConfig(func(i int, cfg *replkv.Config) {
		cfg.ScrubInterval = scrubDay
		cfg.PeerDialOptions = append(cfg.PeerDialOptions, grpc.WithChainUnaryInterceptor(d.observer(i)))
	}))
	t.Cleanup(func() { close(d.release) })
	d.in.Planted = true
	d.sets(d.Leader(), "key", 10, 1)
	d.store(d.Leader(), "quiet", []byte("right"))
	d.Quiesce()
	d.separate(members, 2*time.Millisecond)
	return d
}

// observer counts the walks of member i, and makes them last long enough to overlap with others.
func (d *daily) observer(i int) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if r, ok := req.(*peerpb.CompareRequest); ok && r.GetSubject() == peerpb.Subject_SUBJECT_ITEMS && !r.GetJudge() && len(r.GetFrom()) == 0 {
			d.walks.Add(1)
			if d.stuck.CompareAndSwap(int32(1+i), 0) {
				<-d.release
			}
			time.Sleep(time.Second)
		}
		return next(ctx, method, req, reply, conn, opts...)
	}
}

// comparisons returns how many have begun while fn ran. In each, every member hashes its data once.
func (d *daily) comparisons(fn func()) int {
	before := d.walks.Load()
	fn()
	return int(d.walks.Load()-before) / (d.Len() - 1)
}

// stagger spreads the members' scrubs over the day.
func (d *daily) stagger() {
	for i := range d.Len() {
		noErrors(d.t, d.DB(i).Scrub(d.t.Context()))
		time.Sleep(scrubDay / time.Duration(d.Len()+1))
	}
}

// TestMembersShareTheDailyComparison also checks that scrubs whose questions overlap do not wait for
// each other.
func TestMembersShareTheDailyComparison(t *testing.T) {
	sweep.Heavy(t)
	for _, members := range []int{3, 5} {
		for _, staggered := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d members, staggered %v", members, staggered), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := newDaily(t, members)
					if staggered {
						d.stagger()
					}
					n := d.comparisons(func() { time.Sleep(7 * scrubDay) })
					if t.Logf("%d comparisons in a week", n); n < 6 || n > 8 {
						t.Fail()
					}
					for i := range members {
						s := d.DB(i).Status()
						if max(time.Since(s.Scrub.Passed), time.Since(s.Comparison.DataAgreed)) > scrubDay*5/4 || s.Comparison.Items != 11 {
							t.Errorf("member %d at %v: %+v, %+v", i, time.Now(), s.Scrub, s.Comparison)
						}
					}
				})
			})
		}
	}
}

func TestRequestedScrubAlwaysCompares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDaily(t, 3)
		for i := range 3 {
			if n := d.comparisons(func() { noErrors(t, d.DB(i).Scrub(t.Context())) }); n != 1 {
				t.Errorf("the scrub of member %d has made %d comparisons", i, n)
			}
		}
	})
}

// TestSharedComparisonFindsDifference plants a value at the worst time: right after a comparison
// that the others will accept.
func TestSharedComparisonFindsDifference(t *testing.T) {
	sweep.Heavy(t)
	for name, then := range map[string]func(d *daily, victim int){
		"all keep running": func(*daily, int) {},
		"the member is away during the next comparison": func(d *daily, victim int) {
			d.Stop(victim)
			time.Sleep(scrubDay * 3 / 2)
			d.Restart(victim)
		},
		"the next comparison hangs": func(d *daily, _ int) { d.stuck.Store(1 + 2) },
		"the member that has compared restarts": func(d *daily, _ int) {
			time.Sleep(scrubDay * 9 / 10)
			d.Stop(2)
			d.Restart(2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDaily(t, 3)
				for i := range 3 {
					noErrors(t, d.DB(i).Scrub(t.Context()))
				}
				d.plant(0, "quiet")
				d.flush(0)
				planted := time.Now()
				then(d, 0)
				time.Sleep(time.Until(planted.Add(2*scrubDay + scrubDay/5)))
				if s := d.DB(0).Status().Repair; s.Repairs != 1 {
					t.Errorf("after two days and a scrub: %+v", s)
				}
			})
		})
	}
}

func TestScrubsGoOnBesideStuckComparison(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		d := newDaily(t, 3)
		d.stuck.Store(1 + 0)
		go d.DB(0).Scrub(t.Context())
		time.Sleep(scrubDay * 17 / 16)
		if !d.DB(1).Status().Scrub.Running || !d.DB(2).Status().Scrub.Running {
			t.Fatal("the scheduled scrubs do not wait")
		}
		began := time.Now()
		if err := d.DB(1).Scrub(t.Context()); err != nil || time.Since(began) > 2*time.Second { // the comparison takes one
			t.Errorf("a requested scrub took %v: %v", time.Since(began), err)
		}
		time.Sleep(scrubDay / 4) // member 2 accepts that comparison
		since := time.Now()
		time.Sleep(scrubDay * 3 / 2)
		for _, i := range []int{1, 2} {
			if s := d.DB(i).Status(); s.Scrub.Passed.Before(since) || s.Comparison.DataAgreed.Before(since) {
				t.Errorf("member %d, half a day after its scrub was due: %+v, %+v", i, s.Scrub, s.Comparison)
			}
		}
	})
}
