package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
)

// locks checks that no two clients hold a lock at the same time, as far as these clients can tell.
// Tokens must increase, and the protected data must be written in the order of the tokens. When the
// run ends, the queue must be empty.
type locks struct {
	mu   sync.Mutex // protects the field below
	held []holding
}

const (
	lockClients = 3
	lockName    = "job"
	resource    = "resource"
	lockTTL     = 2 * time.Second
)

// holding is a period during which a client held the lock, from that client's point of view.
type holding struct {
	token      concurrency.Token
	begin, end time.Time
}

func (l *locks) begin(context.Context, *Load) error { return nil }

func (l *locks) clients(r *Load) (out []func(context.Context)) {
	for range lockClients {
		out = append(out, (&locker{client: r.newCaller(), locks: l}).run)
	}
	return out
}

// settle waits until the queue is empty. First, the leases of sessions that could not be closed
// have to expire.
func (l *locks) settle(ctx context.Context, r *Load) {
	end := time.Now().Add(2*lockTTL + 10*r.cfg.ElectionTimeout)
	for {
		left, err := keys(ctx, r, lockName+"/")
		if err == nil && len(left) == 0 {
			return
		}
		if time.Now().After(end) {
			r.fail("the queue of a lock is not empty: %v, %v", left, err)
			return
		}
		wait.Pause(ctx, nil, 500*time.Millisecond)
	}
}

func (l *locks) check(r *Load) {
	checkHoldings(r, l.held)
	if r.past == nil {
		return
	}
	highest := 0
	for _, v := range r.past.keys[resource] {
		if token := number(v.item); token <= highest {
			r.fail("revision %d: token %d after %d", v.rev, token, highest)
		} else {
			highest = token
		}
	}
}

// locker repeatedly acquires the lock. If it loses its session, it opens a new one.
type locker struct {
	*client
	locks *locks
	with  concurrency.Store // the session's store
	id    string
}

func (w *locker) run(ctx context.Context) {
	for ctx.Err() == nil {
		w.with, w.id = w.store()
		s, err := concurrency.NewSession(ctx, w.with, lockTTL)
		if err != nil {
			w.move()
			w.rest(ctx)
			continue
		}
		ended := make(chan time.Time, 1)
		go func() { <-s.Done(); ended <- time.Now() }()
		m := concurrency.NewMutex(s, lockName)
		for w.once(ctx, s, m, ended) {
			w.rest(ctx)
		}
		if s.Err() != nil {
			w.r.count(CountSessions)
		}
		closing, cancel := context.WithTimeout(context.Background(), time.Second)
		s.Close(closing) // if this fails, the session's lease expires on its own
		cancel()
		w.move()
		w.rest(ctx)
	}
}

// once acquires and releases the lock. It returns false if the session has been lost.
func (w *locker) once(ctx context.Context, s *concurrency.Session, m *concurrency.Mutex, ended <-chan time.Time) bool {
	waiting, cancel := context.WithTimeout(ctx, time.Duration(w.rng.IntN(3000))*time.Millisecond)
	defer cancel()
	token, err := m.Lock(waiting)
	switch {
	case errors.Is(err, concurrency.ErrSessionEnded), ctx.Err() != nil, stopped(w.with), errors.Is(err, replkv.ErrClosed), w.r.excused(err):
		return false
	case errors.Is(err, context.DeadlineExceeded):
		return true
	case err != nil:
		w.r.fail("Lock: %v", err)
		return false
	}
	h := holding{token: token, begin: time.Now()}
	w.write(ctx, m, token)
	timer := time.NewTimer(time.Duration(w.rng.IntN(500)) * time.Millisecond)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-m.Done():
	}
	h.end = time.Now()
	lost := s.Err() != nil
	if lost {
		h.end = <-ended // the calls above may have returned after the session ended
	}
	w.locks.mu.Lock()
	w.locks.held = append(w.locks.held, h)
	w.locks.mu.Unlock()
	if lost {
		return false
	}
	unlocking, stop := context.WithTimeout(ctx, time.Second)
	defer stop()
	return m.Unlock(unlocking) == nil
}

// write writes the protected data on condition that the token is still valid.
func (w *locker) write(ctx context.Context, m *concurrency.Mutex, token concurrency.Token) {
	op := &Op{Kind: "guarded set", Puts: map[string]string{resource: fmt.Sprint(token)}, When: []replkv.Compare{m.IsOwner()}}
	op.Client, op.Member = w.number, w.id
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	w.r.hist.begin(op)
	res, err := w.with.Txn(ctx, replkv.Txn{If: op.When, Then: []replkv.Op{replkv.SetOp(resource, []byte(op.Puts[resource]))}})
	op.Revision = res.Revision
	if err == nil && !res.Succeeded {
		err = &replkv.Error{Op: "guarded set", Outcome: replkv.OutcomeNotDone, Err: replkv.ErrConflict}
	}
	w.r.hist.end(op, err)
}
