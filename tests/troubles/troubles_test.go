package troubles

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/retry"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// scene has three members. The callers use member 0 first, and member 2 leads.
type scene struct {
	*cluster.Cluster
	site
	t *testing.T
}

// A trouble lasts for longer than a session's lease.
type trouble struct {
	begin func(s *scene) (end func())
	// expect reports whether a verb may return err meanwhile.
	expect      func(verb string, err error) bool
	onlyClients bool
	quota       int64
	quick       bool // it is in the quick tier
}

func noLeader(_ string, err error) bool { return errors.Is(err, kv.ErrNoLeader) }
func succeeds(_ string, err error) bool { return err == nil }
func mayFail(_ string, err error) bool  { return err == nil || retry.Passes(err) }

// keeps expects an error with this code that passes, without matching an error of the store.
func keeps(code codes.Code) func(string, error) bool {
	return func(_ string, err error) bool {
		return status.Code(err) == code && retry.Passes(err) && !errors.Is(err, kv.ErrNoLeader) && !errors.Is(err, kv.ErrOverloaded)
	}
}

func (s *scene) fail(f *fault, err error) (end func()) {
	f.set(err)
	s.disconnect()
	synctest.Wait()
	return func() { f.set(nil) }
}

func (s *scene) crash(members ...int) (end func()) {
	for _, i := range members {
		s.Crash(i)
	}
	return func() {
		for _, i := range members {
			check(s.t, s.Open(i))
		}
	}
}

// grow adds a MiB that cannot be compressed.
func (s *scene) grow() error {
	value := make([]byte, 1<<20)
	rand.Read(value)
	return second(s.DB(2).Set(s.t.Context(), "ballast/"+rand.Text(), value))
}

func (s *scene) damage() (end func()) {
	check(s.t, errors.Join(s.grow(), s.grow(), s.grow()))
	check(s.t, second(s.DB(0).Revision(s.t.Context())))
	check(s.t, hook.Inspect(s.DB(0)).Plant("present", "damaged"))
	s.DB(0).Scrub(s.t.Context()) // it reports the damage
	check(s.t, s.Await(time.Minute, func() bool { return s.DB(0).Status().Repair.Running }))
	return func() {
		check(s.t, s.Await(time.Minute, func() bool { return s.DB(0).Status().Repair.Repairs == 1 }))
	}
}

func (s *scene) exceedQuota() (end func()) {
	for err := s.grow(); !errors.Is(err, kv.ErrQuota); err = s.grow() {
		check(s.t, err)
		time.Sleep(time.Second)
	}
	check(s.t, second(s.DB(0).Revision(s.t.Context()))) // a follower learns of the quota from the leader's next answer
	return func() {
		deleted, err := s.DB(2).DeleteRange(s.t.Context(), kv.Prefix("ballast/"))
		check(s.t, err)
		check(s.t, s.DB(2).Compact(s.t.Context(), deleted.Revision))
	}
}

var troubles = map[string]trouble{
	"failover":   {expect: succeeds, begin: func(s *scene) func() { return s.crash(2) }},
	"no quorum":  {expect: noLeader, quick: true, begin: func(s *scene) func() { return s.crash(1, 2) }},
	"power loss": {expect: noLeader, onlyClients: true, begin: func(s *scene) func() { return s.crash(0, 1, 2) }},
	"repair":     {expect: mayFail, quick: true, begin: (*scene).damage},
	"quota": {quota: 4 << 20, begin: (*scene).exceedQuota, expect: func(verb string, err error) bool {
		if slices.Contains([]string{"Add", "Grant", "Set", "Txn", "Update"}, verb) {
			return errors.Is(err, kv.ErrQuota)
		}
		return err == nil
	}},
	"proxy": {expect: noLeader, onlyClients: true, begin: func(s *scene) func() {
		return s.fail(&s.server, status.Error(codes.Unavailable, "no healthy upstream"))
	}},
	"rate limiter": {expect: keeps(codes.ResourceExhausted), onlyClients: true, quick: true, begin: func(s *scene) func() {
		return s.fail(&s.server, status.Error(codes.ResourceExhausted, "slow down"))
	}},
	"token source": {expect: keeps(codes.Unauthenticated), onlyClients: true, quick: true, begin: func(s *scene) func() {
		return s.fail(&s.tokens, errors.New("the issuer is down"))
	}},
	"token source in an interceptor": {expect: mayFail, onlyClients: true, begin: func(s *scene) func() {
		return s.fail(&s.interceptor, status.Error(codes.Unauthenticated, "the issuer is down"))
	}},
}

func TestLoopsOutlastTrouble(t *testing.T) { runTroubles(t, true) }

func TestLoopsOutlastFurtherTrouble(t *testing.T) {
	sweep.Heavy(t)
	runTroubles(t, false)
}

func runTroubles(t *testing.T, quick bool) {
	for name, tr := range troubles {
		if tr.quick == quick {
			t.Run(name, func(t *testing.T) { synctest.Test(t, tr.run) })
		}
	}
}

func (tr trouble) run(t *testing.T) {
	s := &scene{Cluster: cluster.New(3), t: t}
	s.member = s.DB
	s.Config = func(_ int, cfg *replkv.Config) {
		cfg.ElectionTimeout = time.Second
		cfg.RequestTimeout = 10 * time.Second
		cfg.SnapshotRateBytes = 1 << 20 // so that a repair takes seconds
		cfg.QuotaBytes = tr.quota
	}
	defer time.Sleep(time.Minute) // locks are released in the background
	defer s.Close()
	check(t, s.Start())
	check(t, s.Lead(2))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	check(t, second(s.DB(0).Set(ctx, "present", []byte("intact"))))
	handles := map[string]handle{"client": s.client(t, 3), "client of one member": s.client(t, 1)}
	if !tr.onlyClients {
		handles["embedded"] = s.DB(0)
	}
	var wakes []func()
	var running, calling sync.WaitGroup
	begun := make(chan struct{})
	for side, h := range handles {
		for name, l := range loops {
			wakes = append(wakes, s.startLoop(ctx, &running, fmt.Sprintf("%s, %s:", side, name), h, l))
		}
		for name, call := range verbs(ctx, h, s.lease(), s.lease()) {
			calling.Go(func() {
				<-begun
				if err := call(); !tr.expect(name, err) {
					t.Errorf("%s, %s: the result does not fit the trouble: %v", side, name, err)
				}
			})
		}
	}
	time.Sleep(time.Second)
	end := tr.begin(s)
	close(begun)
	time.Sleep(20 * time.Second)
	calling.Wait()
	end()
	check(t, s.Await(5*time.Minute, func() bool { return second(s.DB(0).Set(ctx, "written", nil)) == nil }))
	for _, wake := range wakes {
		wake()
	}
	defer time.AfterFunc(2*time.Minute, cancel).Stop()
	running.Wait()
}

func (s *scene) lease() kv.LeaseID {
	id, err := s.DB(0).Grant(s.t.Context(), time.Hour)
	check(s.t, err)
	return id
}

// startLoop runs l under a prefix of its own, and checks that it succeeds after wake.
func (s *scene) startLoop(ctx context.Context, running *sync.WaitGroup, prefix string, h handle, l loop) (wake func()) {
	rival, err := concurrency.NewSession(ctx, replkv.SubStore(s.DB(0), prefix), time.Hour)
	check(s.t, err)
	if l.block != nil {
		check(s.t, l.block(ctx, rival))
	}
	woken, markWoken := context.WithCancel(ctx)
	running.Go(func() {
		switch err := l.run(ctx, replkv.SubStore(h, prefix)); {
		case ctx.Err() != nil:
			s.t.Errorf("%s it is stuck after the trouble", prefix)
		case l.mayEnd && retry.Passes(err):
		case err != nil || woken.Err() == nil:
			s.t.Errorf("%s it has returned %v, want it to outlast the trouble", prefix, err)
		}
	})
	return func() {
		markWoken()
		check(s.t, s.DB(0).Revoke(ctx, rival.Lease()))
		if l.wake != nil {
			check(s.t, l.wake(ctx, replkv.SubStore(s.DB(0), prefix)))
		}
	}
}
