package mounted

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// These tests call Close while ShutdownWith is running.

// closeLimit is how long Close waits for ShutdownWith, plus a moment for closing.
const closeLimit = 5*time.Second + 100*time.Millisecond

// signal begins to stop replica i. The channel receives the result of ShutdownWith.
func (s *site) signal(i int) <-chan error {
	stopped := make(chan error, 1)
	go func() { stopped <- s.dbs[i].ShutdownWith(context.Background(), s.srvs[i]) }()
	return stopped
}

// close closes replica i, and checks how long that takes.
func (s *site) close(i int, within time.Duration) {
	s.t.Helper()
	began := time.Now()
	err := s.dbs[i].Close()
	if took := time.Since(began); err != nil || took > within {
		s.t.Errorf("closing replica %d took %v, want at most %v: %v", i, took, within, err)
	}
}

func (s *site) leader() int {
	return slices.IndexFunc(s.dbs, func(db *replkv.DB) bool { return db.Status().Role == "leader" })
}

// checkHandedOver checks that replica i has left its vote and its leadership to the others.
func (s *site) checkHandedOver(i int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 500*time.Millisecond) // too short for an election
	defer cancel()
	table, err := s.dbs[(i+1)%len(s.dbs)].Members(ctx)
	must(s.t, err)
	if slices.ContainsFunc(table.Members, func(m replkv.Member) bool { return m.ID == s.cfgs[i].ID && !m.Nonvoter }) {
		s.t.Errorf("replica %d has kept its vote", i)
	}
}

// writeUnarchived makes a write that the archive refuses for the next two seconds.
func (s *site) writeUnarchived() {
	until := time.Now().Add(2 * time.Second)
	s.cfgs[0].Archive.Bucket.(*membucket.Bucket).SetFaults(func(verb, _ string) membucket.Fault {
		if verb == "put" && time.Now().Before(until) {
			return membucket.Fail
		}
		return membucket.None
	})
	_, err := s.dbs[0].Set(s.t.Context(), "last", nil)
	must(s.t, err)
}

func (s *site) checkArchived() {
	s.t.Helper()
	restored, err := cluster.RestoreArchive(s.t.Context(), archive.Source{Bucket: s.cfgs[0].Archive.Bucket})
	if err != nil || len(restored.Items) != 1 {
		s.t.Errorf("the archive has %d items, want 1: %v", len(restored.Items), err)
	}
}

// hang is work that lasts until its call ends.
func hang(ctx context.Context, _ *replkv.DB) error {
	<-ctx.Done()
	return nil
}

func runLayouts(t *testing.T, layouts map[string]layout, test func(*testing.T, *site)) {
	for name, l := range layouts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, l.start(t)) })
		})
	}
}

var withSpare = map[string]layout{
	"shared":     {replicas: 4, voters: 3, delay: 5 * time.Millisecond},
	"own port":   {replicas: 4, voters: 3, delay: 5 * time.Millisecond, ports: ownPort},
	"sole voter": {replicas: 2, voters: 1, delay: 5 * time.Millisecond, ports: ownPort, restores: true},
}

func TestCloseAfterServeLetsVoteMove(t *testing.T) {
	sweep.Heavy(t)
	runLayouts(t, withSpare, func(t *testing.T, s *site) {
		i := s.leader()
		stopped := s.signal(i)
		must(t, <-s.served[i])
		s.close(i, closeLimit)
		must(t, <-stopped)
		s.checkHandedOver(i)
	})
}

// After Close, the handler cannot use the store, so the handover does not wait for it.
func TestCloseBesideHandlerLetsVoteMove(t *testing.T) {
	sweep.Heavy(t)
	for _, after := range []time.Duration{1, 20 * time.Millisecond, 3 * time.Second} {
		runLayouts(t, withSpare, func(t *testing.T, s *site) {
			i := s.leader()
			ctx, leave := context.WithCancel(t.Context())
			s.begin(ctx, i, hang)
			stopped := s.signal(i)
			time.Sleep(after)
			s.close(i, closeLimit-time.Second)
			s.checkHandedOver(i)
			leave()
			must(t, <-stopped)
		})
	}
}

func TestCloseAfterServeCompletesArchive(t *testing.T) {
	sweep.Heavy(t)
	runLayouts(t, map[string]layout{
		"single":   {replicas: 1, ports: ownPort, restores: true},
		"shared":   {replicas: 3, voters: 3, restores: true},
		"own port": {replicas: 3, voters: 3, ports: ownPort, restores: true},
	}, func(t *testing.T, s *site) {
		s.writeUnarchived()
		var stopping sync.WaitGroup
		for i := range s.dbs {
			stopping.Go(func() {
				stopped := s.signal(i)
				<-s.served[i]
				s.close(i, closeLimit)
				if err := <-stopped; err != nil {
					t.Errorf("replica %d: %v", i, err)
				}
			})
		}
		stopping.Wait()
		s.checkArchived()
	})
}

// One of three voters is down, so the next one waits for a successor.
func TestCloseCutsHandoverOff(t *testing.T) {
	sweep.Heavy(t)
	for _, role := range []int{0, 2} { // the leader, and a follower
		onBothPorts(t, func(t *testing.T, s *site) {
			i := (s.leader() + role) % 3
			must(t, s.stop((s.leader()+1)%3, time.Second))
			stopped := s.signal(i)
			time.Sleep(time.Second)
			var closing sync.WaitGroup
			closing.Go(func() { s.close(i, closeLimit) })
			synctest.Wait()
			if _, err := s.dbs[i].Get(t.Context(), "order"); !errors.Is(err, replkv.ErrClosed) {
				t.Errorf("a call while Close waits: %v, want ErrClosed", err)
			}
			time.Sleep(time.Second)
			s.close(i, closeLimit-time.Second)
			closing.Wait()
			if err := <-stopped; !errors.Is(err, replkv.ErrClosed) {
				t.Errorf("ShutdownWith: %v, want ErrClosed", err)
			}
		})
	}
}

// A single store has nothing to hand over.
func TestCloseBesideHandlerOfSingleStore(t *testing.T) {
	runLayouts(t, map[string]layout{
		"no archive": {replicas: 1, ports: ownPort},
		"archive":    {replicas: 1, ports: ownPort, restores: true},
	}, func(t *testing.T, s *site) {
		ctx, leave := context.WithCancel(t.Context())
		s.begin(ctx, 0, hang)
		stopped := s.signal(0)
		synctest.Wait()
		if s.restores {
			s.writeUnarchived()
			s.close(0, closeLimit)
			s.checkArchived()
		} else {
			s.close(0, 100*time.Millisecond)
		}
		leave()
		must(t, <-stopped)
	})
}

func TestCloseBeforeAndAfterShutdownWith(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		time.Sleep(30 * time.Second) // after Close, ShutdownWith fails on a follower that has not listed the archive yet
		must(t, s.stop(0, time.Second))
		s.close(0, 0)
		s.close(1, 100*time.Millisecond)
		must(t, s.stop(1, time.Second))
	})
}
