package session

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// unreliable is a log with a real state machine. It loses, duplicates and delays batches and
// results.
type unreliable struct {
	state *store.Store
	late  sync.WaitGroup // duplicated batches that have not arrived yet

	mu       sync.Mutex // guards the fields below
	rng      *rand.Rand
	faults   bool
	index    uint64
	sessions uint64
}

// newUnreliable returns a log and a writer that uses it until the test ends.
func newUnreliable(t *testing.T, seed uint64, faults bool) (*unreliable, *Writer) {
	state, err := store.Open("state", store.Options{FS: disk.NewMem(), SmallPieces: true})
	if err != nil {
		t.Fatal(err)
	}
	u := &unreliable{state: state, rng: rand.New(rand.NewPCG(seed, 0)), faults: faults}
	w := New(Config{MaxQueued: 1 << 20, FullBatch: 1 << 10, MaxBatch: 2 << 10, Open: u.open, Commit: u.commit,
		Ended: func(ctx, limit context.Context) error { return errors.Join(context.Cause(ctx), context.Cause(limit)) }})
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.Run(ctx)
	}()
	t.Cleanup(func() {
		stop()
		<-ended
		u.late.Wait()
		if err := state.Close(); err != nil {
			t.Error(err)
		}
	})
	return u, w
}

// apply commits a batch.
func (u *unreliable) apply(batch []byte) (*command.BatchResult, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.index++
	data := command.AppendEnvelope(nil, command.Envelope{TimeMillis: u.index, Batches: [][]byte{batch}})
	res, err := u.state.Apply([]store.Entry{{Index: u.index, Term: 1, Data: data}})
	if err != nil {
		return nil, err
	}
	return res[0].Batches[0], nil
}

// happens returns true at random, once in n calls on average.
func (u *unreliable) happens(n int) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.faults && u.rng.IntN(n) == 0
}

// pause waits for a random time.
func (u *unreliable) pause() {
	u.mu.Lock()
	d := time.Duration(u.rng.IntN(20)) * time.Millisecond
	u.mu.Unlock()
	<-time.After(d)
}

// open opens a session, which makes the state machine end the previous one.
func (u *unreliable) open(context.Context) (id command.SessionID, err error) {
	u.mu.Lock()
	u.sessions++
	id[0], id[1] = byte(u.sessions), byte(u.sessions>>8)
	op := &command.Op{Kind: command.OpenSession, Session: id, Member: []byte("a"), Ordinal: u.sessions,
		Incarnation: [16]byte{1}, Since: 1, Starts: []command.Start{{Number: 1, Boot: 1}}}
	u.mu.Unlock()
	res, err := u.apply(command.AppendOp(command.AppendBatchHeader(nil, command.NoSession, 0, 0, 1), op))
	if err == nil && res.Ops[0].Status != command.OK {
		err = fmt.Errorf("opening: %v", res.Ops[0].Status)
	}
	return id, err
}

// commit retries until there is a result.
func (u *unreliable) commit(ctx context.Context, batch []byte) (res *command.BatchResult, maybe bool, err error) {
	for ; ctx.Err() == nil; u.pause() {
		switch {
		case u.happens(5): // the batch is lost
			continue
		case u.happens(5): // a copy arrives later
			maybe = true
			u.late.Go(func() {
				u.pause()
				u.apply(batch)
			})
			continue
		case u.happens(60): // the session is lost
			if _, err := u.open(ctx); err != nil {
				return nil, maybe, err
			}
		}
		res, err := u.apply(batch)
		if err != nil {
			return nil, maybe, err
		}
		if u.happens(5) { // the result is lost
			maybe = true
			continue
		}
		return Check(res, maybe)
	}
	return nil, maybe, context.Cause(ctx)
}

// TestExactlyOnce checks the outcomes of operations. Successful operations must have been applied
// exactly once, "not done" operations never, and those with an unknown outcome at most once.
func TestExactlyOnce(t *testing.T) {
	sweep.Heavy(t)
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			u, w := newUnreliable(t, seed, true)
			const callers, writes = 12, 25
			var done, unknown [callers]int64
			var all sync.WaitGroup
			for i := range callers {
				all.Go(func() {
					for n := range writes {
						timeout := time.Hour
						if n%5 == i%5 {
							timeout = 15 * time.Millisecond
						}
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						a := w.Do(ctx, t.Context(), &command.Op{Kind: command.Set, Key: fmt.Append(nil, i)})
						cancel()
						switch {
						case a.Err == nil && a.Result.Status == command.OK:
							done[i]++
						case a.Err == nil:
							t.Errorf("seed %d: status %v", seed, a.Result.Status)
						case a.Outcome != kv.OutcomeNotDone:
							unknown[i]++
						}
					}
				})
			}
			all.Wait()
			for !w.Drained() {
				u.pause()
			}
			u.late.Wait()
			for i := range callers {
				item, err := u.state.Get(fmt.Sprint(i), 0)
				if err != nil && !errors.Is(err, kv.ErrNotFound) {
					t.Fatal(err)
				}
				if item.Version < done[i] || item.Version > done[i]+unknown[i] {
					t.Errorf("seed %d, caller %d: %d writes were done, %d are unknown, and the key has version %d", seed, i, done[i], unknown[i], item.Version)
				}
			}
		})
	}
}

// TestSlowBatchHoldsWindow checks that while a batch has no result, the writer does not send
// batches that the state machine would refuse.
func TestSlowBatchHoldsWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, w := newUnreliable(t, 0, false)
		set := func() Answer {
			return w.Do(t.Context(), t.Context(), &command.Op{Kind: command.Set, Key: []byte("k")})
		}
		if a := set(); a.Err != nil {
			t.Fatal(a.Err)
		}
		w.mu.Lock()
		w.seq++
		slow := &openBatch{session: w.session, seq: w.seq}
		w.open[slow.seq] = slow
		w.mu.Unlock()
		done := make(chan error, 1)
		go func() {
			for range 100 {
				if a := set(); a.Err != nil || a.Result.Status != command.OK {
					done <- fmt.Errorf("%+v", a)
					return
				}
			}
			done <- nil
		}()
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("the writes ended: %v", err)
		default:
		}
		w.mu.Lock()
		if w.seq != slow.seq+command.SessionWindow-1 || len(w.queue) != 1 {
			t.Errorf("the window was never reached: batch %d, %d operations wait", w.seq, len(w.queue))
		}
		delete(w.open, slow.seq)
		w.signalLocked()
		w.mu.Unlock()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// TestLoneCallerGivesUp checks that a caller that sends its own batch still returns when its context
// or its limit ends.
func TestLoneCallerGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := false
		w := New(Config{MaxQueued: 1 << 20, FullBatch: 1 << 10, MaxBatch: 2 << 10,
			Open: func(context.Context) (command.SessionID, error) { return command.SessionID{1}, nil },
			Commit: func(ctx context.Context, _ []byte) (*command.BatchResult, bool, error) {
				if hangs {
					<-ctx.Done()
					return nil, true, context.Cause(ctx)
				}
				return &command.BatchResult{Ops: []command.OpResult{{}}}, false, nil
			},
			Ended: func(ctx, limit context.Context) error { return errors.Join(context.Cause(ctx), context.Cause(limit)) }})
		run, stop := context.WithCancel(t.Context())
		defer stop()
		go w.Run(run)
		set := func(ctx, limit context.Context) Answer {
			return w.Do(ctx, limit, &command.Op{Kind: command.Set, Key: []byte("k")})
		}
		if a := set(t.Context(), t.Context()); a.Err != nil {
			t.Fatal(a.Err)
		}
		synctest.Wait()
		hangs = true
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, a := range []Answer{set(short, t.Context()), set(t.Context(), short)} {
			if !errors.Is(a.Err, context.DeadlineExceeded) || a.Outcome != kv.OutcomeUnknown {
				t.Errorf("%+v", a)
			}
		}
		synctest.Wait()
		if !w.Drained() || w.bytes != 0 {
			t.Errorf("%d bytes are still queued", w.bytes)
		}
	})
}

// TestOutcomeNeverBecomesMoreCertain checks that refusing one copy of a batch does not change the
// outcome of an earlier copy.
func TestOutcomeNeverBecomesMoreCertain(t *testing.T) {
	for _, c := range []struct {
		status      command.BatchStatus
		maybe, want bool
	}{
		{command.UnknownSession, false, false},
		{command.UnknownSession, true, true},
		{command.OutsideWindow, true, true},
		{command.BelowLowWater, false, true},
		{command.Forgotten, false, true},
	} {
		_, maybe, err := Check(&command.BatchResult{Status: c.status}, c.maybe)
		if err == nil || maybe != c.want {
			t.Errorf("%+v: maybe %v, %v", c, maybe, err)
		}
	}
}

// TestAbandonedOperationIsDropped checks that an operation is not resent if it did not fit into its
// batch and its caller has given up. Resending it could keep the writer from ever becoming idle.
func TestAbandonedOperationIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		committed, answer := make(chan int), make(chan struct{})
		w := New(Config{MaxQueued: 1 << 20, FullBatch: 1 << 10, MaxBatch: 2 << 10,
			Open: func(context.Context) (command.SessionID, error) { return command.SessionID{1}, nil },
			Commit: func(ctx context.Context, batch []byte) (*command.BatchResult, bool, error) {
				committed <- len(batch)
				<-answer
				return &command.BatchResult{Ops: []command.OpResult{{Status: command.NoSpace}}}, false, nil
			},
			Ended: func(ctx, limit context.Context) error { return errors.Join(context.Cause(ctx), context.Cause(limit)) }})
		caller, leave := context.WithCancel(t.Context())
		left := make(chan Answer)
		go func() { left <- w.Do(caller, caller, &command.Op{Kind: command.Set, Key: []byte("k")}) }()
		synctest.Wait() // without a session, the caller cannot send the operation itself
		ctx, stop := context.WithCancel(t.Context())
		go w.Run(ctx)
		<-committed
		leave()
		if a := <-left; a.Outcome != kv.OutcomeUnknown {
			t.Errorf("%+v", a)
		}
		close(answer)
		synctest.Wait()
		if !w.Drained() || w.bytes != 0 {
			t.Errorf("the operation was not dropped: %d bytes are queued", w.bytes)
		}
		stop()
	})
}
