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
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// rollout restarts each replica while one of its handlers uses the store.
func rollout(t *testing.T, l layout, work time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		s := l.start(t)
		defer s.load()()
		within := work + time.Second + 20*l.delay
		if l.ports == unlimited {
			within = 9 * time.Second
		}
		for i := range l.replicas {
			result := s.begin(t.Context(), i, useStore(work))
			must(t, s.stop(i, within))
			must(t, <-result)
			s.open(i)
			s.awaitHealthy()
		}
	})
}

func TestRollout(t *testing.T) { rollout(t, layout{replicas: 3}, time.Second) }

func TestRolloutWithSlowHandlers(t *testing.T) {
	sweep.Heavy(t)
	for name, l := range map[string]layout{
		"single":             {replicas: 1},
		"shared":             {replicas: 3, voters: 3},
		"distant":            {replicas: 3, delay: 100 * time.Millisecond},
		"spare":              {replicas: 4, voters: 3},
		"restores":           {replicas: 3, voters: 3, restores: true},
		"restores, spare":    {replicas: 4, voters: 3, restores: true},
		"unlimited":          {replicas: 3, voters: 3, ports: unlimited, restores: true},
		"two listeners":      {replicas: 3, ports: twoListeners},
		"own port":           {replicas: 3, ports: ownPort},
		"own port, restores": {replicas: 4, voters: 3, ports: ownPort, restores: true},
	} {
		t.Run(name, func(t *testing.T) { rollout(t, l, 5500*time.Millisecond) })
	}
}

// onBothPorts runs a test with three voters and an archive, on a shared and on a separate port.
func onBothPorts(t *testing.T, test func(*testing.T, *site)) {
	for name, p := range map[string]ports{"shared": shared, "own port": ownPort} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, layout{replicas: 3, voters: 3, ports: p, restores: true}.start(t)) })
		})
	}
}

func TestHandlerThatHangs(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		result := s.begin(t.Context(), 0, func(context.Context, *replkv.DB) error {
			time.Sleep(time.Second)
			if cause := s.dbs[0].Status().Health.Cause; cause != replkv.CauseStopping {
				t.Errorf("the health has the cause %q, want it to be stopping", cause)
			}
			<-t.Context().Done()
			return nil
		})
		if err := s.stop(0, 25*time.Second); !errors.Is(err, context.DeadlineExceeded) || <-result == nil {
			t.Errorf("ShutdownWith: %v, want it to cancel the call at the deadline", err)
		}
	})
}

func TestHandlerThatKeepsWriting(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		defer s.load()()
		result := s.begin(t.Context(), 0, useStore(time.Hour))
		must(t, s.stop(0, 14*time.Second))
		if <-result == nil {
			t.Error("the handler has not noticed that the store is closed")
		}
	})
}

func TestHandlerWhoseCallerHasLeft(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		ctx, leave := context.WithCancel(t.Context())
		result := make(chan error, 1)
		s.begin(ctx, 0, func(_ context.Context, db *replkv.DB) error {
			result <- useStore(2*time.Second)(t.Context(), db)
			return nil
		})
		leave()
		must(t, errors.Join(s.stop(0, 3*time.Second), <-result))
	})
}

// gRPC neither drains nor stops a server while a connection has not completed its handshake.
func TestSilentConnection(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		silence := func() {
			conn, err := s.Net.Dialer("user")(t.Context(), s.addrs[0])
			must(t, err)
			t.Cleanup(func() { conn.Close() })
			synctest.Wait()
		}
		silence()
		result := s.begin(t.Context(), 0, useStore(10*time.Second))
		must(t, errors.Join(s.stop(0, 12*time.Second), <-result))

		s.open(0)
		s.awaitHealthy()
		silence()
		deadline := time.Now().Add(2 * time.Second)
		ctx, cancel := context.WithDeadline(t.Context(), deadline)
		defer cancel()
		if err := s.dbs[0].ShutdownWith(ctx, s.srvs[0]); time.Now().After(deadline) {
			t.Errorf("ShutdownWith returned %v after its deadline: %v", time.Since(deadline), err)
		}
	})
}

func TestAllStopTogether(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		_, err := s.dbs[0].Set(t.Context(), "last", nil)
		must(t, err)
		var stopping sync.WaitGroup
		for i := range s.dbs {
			stopping.Go(func() {
				if err := s.stop(i, 6*time.Second); err != nil {
					t.Errorf("replica %d: %v", i, err)
				}
			})
		}
		stopping.Wait()
		restored, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: s.cfgs[0].Archive.Bucket})
		if err != nil || len(restored.Items) != 1 {
			t.Errorf("the archive has %d items, want 1: %v", len(restored.Items), err)
		}
	})
}

// Without a quorum, a write waits until its caller's deadline, which is later than that of the stop.
func TestAllStopWhileHandlersWrite(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		patient, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var stopping sync.WaitGroup
		written := make([]replkv.Revision, len(s.dbs))
		for i := range s.dbs {
			result := s.begin(patient, i, func(ctx context.Context, db *replkv.DB) error {
				for range 20 * (i + 1) {
					rev, err := db.Set(ctx, "last", nil)
					if err != nil {
						return err
					}
					written[i] = rev
					time.Sleep(50 * time.Millisecond)
				}
				return nil
			})
			stopping.Go(func() {
				time.Sleep(500 * time.Millisecond)
				if err := s.stop(i, 22*time.Second); err != nil {
					t.Errorf("replica %d: %v", i, err)
				}
				<-result
			})
		}
		stopping.Wait()
		restored, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: s.cfgs[0].Archive.Bucket})
		if err != nil || len(restored.Items) != 1 || restored.Items[0].ModRevision < slices.Max(written) {
			t.Errorf("the archive has %v, want the writes at the revisions %v: %v", restored.Items, written, err)
		}
	})
}

func TestNoSuccessor(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		must(t, s.stop(0, time.Second))
		if err := s.stop(1, 25*time.Second); !errors.Is(err, replkv.ErrNoSuccessor) {
			t.Errorf("stopping the second of three voters: %v, want ErrNoSuccessor", err)
		}
	})
}

func TestStoppedStore(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		if err := s.dbs[0].ShutdownWith(t.Context(), nil); !errors.Is(err, replkv.ErrInvalidArgument) {
			t.Errorf("without a server: %v, want ErrInvalidArgument", err)
		}
		must(t, s.stop(0, time.Second))
		must(t, s.stop(0, time.Second))
	})
}

func TestSecondCallSparesHandlers(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		result := s.begin(t.Context(), 0, useStore(3*time.Second))
		first := make(chan error, 1)
		go func() { first <- s.stop(0, 4*time.Second) }()
		time.Sleep(time.Second)
		second := s.stop(0, 3*time.Second)
		must(t, errors.Join(<-first, second, <-result))
	})
}

func TestSecondCallKeepsItsDeadline(t *testing.T) {
	sweep.Heavy(t)
	onBothPorts(t, func(t *testing.T, s *site) {
		s.begin(t.Context(), 0, useStore(time.Hour))
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { _ = s.stop(0, 3*time.Second) })
		time.Sleep(time.Second)
		deadline := time.Now().Add(1100 * time.Millisecond)
		ctx, cancel := context.WithDeadline(t.Context(), deadline)
		defer cancel()
		if err := s.dbs[0].ShutdownWith(ctx, s.srvs[0]); !errors.Is(err, context.DeadlineExceeded) || time.Now().After(deadline) {
			t.Errorf("ShutdownWith returned %v after its deadline: %v", time.Since(deadline), err)
		}
		time.Sleep(time.Second) // for the handler to end
	})
}
