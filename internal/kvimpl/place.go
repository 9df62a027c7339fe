package kvimpl

import (
	"context"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// This file has the queue in which Updates wait for a turn.
//
// An Update keeps its place until it returns. If the Updates in a long queue gave up their places,
// each commit would make all of them run again.

// timeout is how long an Update waits before it runs once out of turn, because it may not conflict
// with those before it. It also limits how long one Update holds up the queue. That Update may be
// slow, or may have called one that waits.
const timeout = 2 * time.Second

// The network time of timeoutInWrites writes is added to timeout, up to as much again. Before an
// Update can commit, each other member may commit once, and the leader several times.
const timeoutInWrites = 12

func (t *Turns) timeout() time.Duration {
	return t.Busy.Allow(timeout) + min(timeoutInWrites*t.writeTime(""), timeout)
}

// place is an Update's place in the queue of a turn.
type place struct {
	turn    *turn
	joined  time.Time
	granted chan struct{} // closed when the Update gets the turn
}

// take joins the queue, and waits for the turn for at most limit. The caller keeps its place until
// it calls leave.
func (t *turn) take(ctx context.Context, limit time.Duration) *place {
	p := &place{turn: t, joined: time.Now(), granted: make(chan struct{})}
	t.mu.Lock()
	t.queue = append(t.queue, p)
	if t.holder == nil {
		t.passLocked()
	}
	t.mu.Unlock()
	wait.Pause(ctx, p.granted, limit)
	return p
}

// waits reports whether the turn is still to come.
func (p *place) waits() bool {
	select {
	case <-p.granted:
		return false
	default:
		return true
	}
}

// await waits for the turn, or until ctx is done. It passes over each holder that has had the turn
// for limit. It also returns if no Update has finished its turn for as long as the caller had been
// in the queue, because those before it may never finish. That time doubles, so a long queue wastes
// few runs.
func (p *place) await(ctx context.Context, limit time.Duration) {
	t := p.turn
	began := time.Now()
	stuckAfter := began.Sub(p.joined)
	for p.waits() && ctx.Err() == nil {
		t.mu.Lock()
		if time.Since(t.moved) >= limit {
			t.passLocked()
		}
		untilPass := limit - time.Since(t.moved)
		untilStuck := stuckAfter - min(time.Since(began), time.Since(t.finished))
		t.mu.Unlock()
		if untilStuck <= 0 {
			return
		}
		wait.Pause(ctx, p.granted, min(untilPass, untilStuck))
	}
}

// leave gives up the place, or the turn. p may be nil.
func (p *place) leave() {
	if p == nil {
		return
	}
	t := p.turn
	t.mu.Lock()
	defer t.mu.Unlock()
	if !p.waits() {
		t.finished = time.Now()
	}
	if t.holder == p {
		t.passLocked()
	} else if i := slices.Index(t.queue, p); i >= 0 {
		t.queue = slices.Delete(t.queue, i, i+1)
	}
}

// passLocked gives the turn to the first Update in the queue, if there is one.
func (t *turn) passLocked() {
	if len(t.queue) == 0 {
		t.holder = nil
		return
	}
	t.holder = t.queue[0]
	t.queue = slices.Delete(t.queue, 0, 1)
	t.moved = time.Now()
	close(t.holder.granted)
}
