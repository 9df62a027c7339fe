package session

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/base/flight"
	"github.com/replkv/replkv/internal/command"
)

// slowLog answers each batch after a fixed time.
type slowLog struct {
	*Writer
	t *testing.T

	mu          sync.Mutex // guards the fields below
	bytes, most int        // in flight
}

// newSlowLog returns a writer that has committed one batch.
func newSlowLog(t *testing.T, network, work time.Duration) *slowLog {
	l := &slowLog{t: t}
	count := func(n int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.bytes += n
		l.most = max(l.most, l.bytes)
	}
	l.Writer = New(Config{MaxQueued: 64 << 20, FullBatch: 512 << 10, MaxBatch: 1 << 20,
		NetworkTime: func() time.Duration { return network },
		Open:        func(context.Context) (command.SessionID, error) { return command.SessionID{1}, nil },
		Commit: func(_ context.Context, raw []byte) (*command.BatchResult, bool, error) {
			count(len(raw))
			defer count(-len(raw))
			b, err := command.DecodeBatch(raw)
			if err != nil {
				return nil, false, err
			}
			time.Sleep(network + work)
			res := new(command.BatchResult)
			return res, false, b.Ops(func(int, *command.Op) error {
				res.Ops = append(res.Ops, command.OpResult{})
				return nil
			})
		}})
	var running sync.WaitGroup
	running.Go(func() { l.Run(t.Context()) })
	t.Cleanup(running.Wait)
	l.set(nil)
	return l
}

func (l *slowLog) set(value []byte) time.Duration {
	began := time.Now()
	if a := l.Do(l.t.Context(), l.t.Context(), &command.Op{Kind: command.Set, Key: []byte("k"), Value: value}); a.Err != nil {
		l.t.Error(a.Err)
	}
	return time.Since(began)
}

// arrive makes ten Sets per millisecond for 100 ms, and returns how long the slowest took.
func (l *slowLog) arrive() (slowest time.Duration) {
	took := make(chan time.Duration)
	for range 1000 {
		go func() { took <- l.set(nil) }()
		time.Sleep(100 * time.Microsecond)
	}
	for range 1000 {
		slowest = max(slowest, <-took)
	}
	return slowest
}

func TestWritesDoNotWaitForDistantBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLog(t, 20*time.Millisecond, time.Millisecond)
		if slowest := l.arrive(); slowest > 26*time.Millisecond || l.Batches() > 100 {
			t.Errorf("the slowest write took %v, in %d batches", slowest, l.Batches())
		}
	})
}

func TestWritesWaitForSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLog(t, 100*time.Microsecond, 20*time.Millisecond)
		if l.arrive(); l.Batches() > 10 {
			t.Errorf("%d batches in five times a batch's latency", l.Batches())
		}
	})
}

func TestLargeWritesFillWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLog(t, 20*time.Millisecond, time.Millisecond)
		value := make([]byte, 64<<10)
		var callers sync.WaitGroup
		for range 128 {
			callers.Go(func() {
				for range 3 {
					l.set(value)
				}
			})
		}
		callers.Wait()
		if l.most < flight.MaxBytes || l.most > flight.MaxBytes+l.cfg.MaxBatch {
			t.Errorf("up to %d bytes were in flight", l.most)
		}
	})
}
