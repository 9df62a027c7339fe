package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// blackHole loses the requests between members that its rule selects. Their senders notice nothing.
type blackHole struct {
	rule atomic.Pointer[func(from int, to string, msg proto.Message) bool]
}

func (h *blackHole) set(rule func(from int, to string, bytes int) bool) {
	h.rule.Store(new(func(from int, to string, msg proto.Message) bool { return rule(from, to, proto.Size(msg)) }))
}

// loseEntries loses the appends of a member that have entries.
func (h *blackHole) loseEntries(member int) {
	h.rule.Store(new(func(from int, _ string, msg proto.Message) bool {
		req, _ := msg.(*pb.AppendEntriesRequest)
		return from == member && len(req.GetEntries()) > 0
	}))
}

func (h *blackHole) pass(ctx context.Context, from int, msg any) error {
	md, _ := metadata.FromOutgoingContext(ctx)
	if rule := h.rule.Load(); rule != nil && (*rule)(from, md.Get("replkv-to")[0], msg.(proto.Message)) {
		<-ctx.Done()
	}
	return ctx.Err()
}

type holedStream struct {
	grpc.ClientStream
	pass func(msg any) error
}

func (s holedStream) SendMsg(m any) error {
	if err := s.pass(m); err != nil {
		return err
	}
	return s.ClientStream.SendMsg(m)
}

func (h *blackHole) options(from int) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if err := h.pass(ctx, from, req); err != nil {
				return err
			}
			return invoke(ctx, method, req, reply, cc, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, desc, cc, method, opts...)
			return holedStream{s, func(msg any) error { return h.pass(ctx, from, msg) }}, err
		}),
	}
}

// ailing is a cluster with the default election timeout, whose disks and links can be made to fail.
type ailing struct {
	*Cluster
	hole  *blackHole
	disks func(int) *faultfs.FS
}

func newAiling(t *testing.T, members int, opts ...Option) ailing {
	c := ailing{hole: &blackHole{}}
	var faults Option
	faults, c.disks = withFaults()
	c.Cluster = NewCluster(t, members, append(opts, faults, WithConfig(func(i int, cfg *replkv.Config) {
		cfg.ElectionTimeout, cfg.PeerDialOptions = time.Second, c.hole.options(i)
	}))...)
	c.Quiesce()
	t.Cleanup(func() {
		c.lift()
		// The final check begins once the requests that were lost have timed out.
		_ = c.in.Await(timeout, func() bool {
			return !slices.ContainsFunc(c.in.Up(), func(i int) bool { return c.DB(i).Status().Health.State == replkv.Unavailable })
		})
	})
	return c
}

// cure ends all faults, and waits until the members have recovered.
func (c ailing) cure() {
	c.t.Helper()
	c.lift()
	c.Quiesce()
	c.wait("all members to be healthy", func() bool {
		return !slices.ContainsFunc(c.in.Up(), func(i int) bool { return c.DB(i).Status().Health.State != replkv.Healthy })
	})
}

func (c ailing) lift() {
	c.hole.rule.Store(nil)
	for i := range c.Len() {
		c.disks(i).SetFault(nil)
	}
}

func (c ailing) slowDisk(i int, sync time.Duration) {
	c.disks(i).SetFault(faultfs.Slow(sync, faultfs.Of(faultfs.Sync, "/log/")))
}

// write writes 2 kB through member i, and returns how long that took, whether or not it succeeded.
func (c ailing) write(i int) time.Duration {
	began := time.Now()
	c.DB(i).Set(context.Background(), "k", make([]byte, 2000))
	return time.Since(began)
}

// keepsLeader checks that the term stays the same while member i writes for a minute, or for ten in
// an exhaustive run.
func (c ailing) keepsLeader(i int) {
	c.t.Helper()
	term := c.DB(i).Status().Term
	for end := time.Now().Add(sweep.Size(time.Minute, 10*time.Minute)); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		c.write(i)
	}
	if now := c.DB(i).Status().Term; now != term {
		c.t.Errorf("the term rose from %d to %d", term, now)
	}
	for _, j := range c.in.Up() {
		if s := c.DB(j).Status(); s.Repair.Repairs > 0 || s.Comparison.Difference != nil {
			c.t.Errorf("member %d: %+v, %+v", j, s.Repair, s.Comparison)
		}
	}
}

var leaderFaults = map[string]func(c ailing, leader int){
	"syncs take 400 ms": func(c ailing, leader int) { c.slowDisk(leader, 400*time.Millisecond) },
	"syncs take 4 s":    func(c ailing, leader int) { c.slowDisk(leader, 4*time.Second) },
	"large messages from it are lost": func(c ailing, leader int) {
		c.hole.set(func(from int, _ string, bytes int) bool { return from == leader && bytes > 1400 })
	},
	"it cannot be reached": func(c ailing, leader int) {
		c.hole.set(func(_ int, to string, _ int) bool { return to == fmt.Sprint("m", leader) })
	},
}

func TestFaultyLeaderIsReplaced(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	for name, fault := range leaderFaults {
		for _, members := range sweep.Size([]int{3}, []int{3, 5}) {
			t.Run(fmt.Sprint(name, ", ", members, " members"), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newAiling(t, members)
					leader := c.Leader()
					follower := (leader + 1) % members
					fault(c, leader)
					for began := time.Now(); c.write(follower) > 100*time.Millisecond; {
						if took := time.Since(began); took >= 10*time.Second {
							t.Fatalf("writes are not back to normal after %v", took)
						}
					}
					c.keepsLeader(follower)
				})
			})
		}
	}
}

func TestEquallySlowMembersKeepTheirLeader(t *testing.T) {
	sweep.Heavy(t)
	for _, sync := range []time.Duration{400 * time.Millisecond, 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newAiling(t, 3)
			for i := range 3 {
				c.slowDisk(i, sync)
			}
			c.keepsLeader(c.Leader())
		})
	}
}

func TestEquallySlowLinksKeepTheirLeader(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		rate := func(bytes int) {
			for _, from := range c.in.Members {
				for _, to := range c.in.Members {
					c.in.Net.Rate(from.Host(), to.Host(), bytes)
				}
			}
		}
		rate(270_000) // just above the speed that a leader allows for
		defer rate(0)
		leader := c.Leader()
		term := c.DB(leader).Status().Term
		var writers sync.WaitGroup
		for _, i := range []int{(leader + 1) % 3, (leader + 2) % 3} {
			writers.Go(func() {
				for range 4 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					_, err := c.DB(i).Set(ctx, "k", make([]byte, 1<<20))
					if cancel(); err != nil {
						t.Error(err)
					}
				}
			})
		}
		if writers.Wait(); c.DB(leader).Status().Term != term {
			t.Errorf("the term rose from %d to %d", term, c.DB(leader).Status().Term)
		}
	})
}

// TestMinorityCannotReplaceLeader checks that a follower that cannot reach the leader keeps
// following it, even when the leader needs it for a majority.
func TestMinorityCannotReplaceLeader(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		leader := c.Leader()
		c.hole.set(func(from int, to string, _ int) bool { return from == (leader+1)%3 && to == fmt.Sprint("m", leader) })
		c.keepsLeader(leader)
		c.Stop((leader + 2) % 3)
		c.keepsLeader(leader)
		c.writes(leader, "k")
	})
}

// TestReplacedLeaderStaysElectable checks that a replaced leader campaigns last, but wins if it has
// the only complete log.
func TestReplacedLeaderStaysElectable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		old := c.Leader()
		leaderFaults["it cannot be reached"](c, old)
		c.write((old + 1) % 3)
		c.cure()
		next := c.Leader()
		if next == old {
			t.Fatal("the leader was not replaced")
		}
		behind := 3 - old - next
		c.Cut(next, behind)
		c.writes(next, "only two have it")
		c.Crash(next)
		c.Heal()
		lost := time.Now()
		c.watch("the replaced leader to win", func() bool { return c.DB(old).Status().Role == "leader" })
		if took := time.Since(lost); took < 3*time.Second {
			t.Errorf("it won after only %v", took)
		}
	})
}

// TestSlowLinkCatchesUp sends a follower more than its link carries within the timeout of an
// append.
func TestSlowLinkCatchesUp(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newAiling(t, 3)
		leader := c.Leader()
		slow := (leader + 1) % 3
		from, to := c.in.Members[leader].Host(), c.in.Members[slow].Host()
		c.in.Net.Rate(from, to, 20_000)
		defer c.in.Net.Rate(from, to, 0)
		var writers sync.WaitGroup
		for _, bytes := range slices.Concat([]int{1 << 20}, slices.Repeat([]int{30_000}, 20)) {
			writers.Go(func() {
				if _, err := c.DB(leader).Set(t.Context(), "k", make([]byte, bytes)); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		has, want := replkv.Revision(0), c.DB(leader).Status().Revision
		if cluster.Poll(4*time.Minute, func() bool { has = c.DB(slow).Status().Revision; return has == want }) != nil {
			t.Errorf("the follower has revision %d of %d", has, want)
		}
	})
}
