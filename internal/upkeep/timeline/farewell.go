package timeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

const (
	// flushPatience is how long Shutdown waits for the archive if it has no deadline.
	flushPatience = 10 * time.Second
	// tidyPatience is how long a leader that stops waits for the work that keeps the next start cheap.
	tidyPatience = 2 * time.Second
	// listPatience is how long a member that stops waits for a new listing, if an earlier one has shown everything.
	listPatience = 2 * time.Second
	// closeTime is what a member leaves of Shutdown's time for closing.
	closeTime = 250 * time.Millisecond
)

// Farewell is the archive's part of a member's Shutdown. It succeeds if a listing has shown all that the member has applied,
// or if a leader remains that is not stopping, because that one's Shutdown has the same duty. A nil Farewell does nothing.
type Farewell struct {
	u        *Uploader
	began    time.Time
	reserve  time.Duration
	checks   int  // see Uploader.checks
	tried    bool // to list again; Uploader.mu protects it
	late     bool // the member had stopped before
	relieved atomic.Bool
}

// Stop begins a farewell. A leader uploads its writes while it still leads. It ends in time to leave reserve to the rest of
// Shutdown, or half of the caller's time if that is less.
func (u *Uploader) Stop(ctx context.Context, reserve time.Duration) *Farewell {
	f, own := &Farewell{u: u, began: time.Now(), reserve: reserve}, u.stops.newest()
	ctx, cancel := context.WithTimeout(ctx, patience(ctx, reserve, flushPatience))
	defer cancel()
	u.noteDifference()
	u.update(func(*archive.Status) { f.checks = u.checks })
	u.stopping.Store(true)
	follows := func() bool { return !u.cfg.Node.Leads(u.cfg.State.State().CommandTerm) }
	f.await(ctx, func() bool { return follows() || f.shows(own) })
	tidy, cancel := context.WithTimeout(ctx, tidyPatience)
	defer cancel()
	for u.untidy.Load() && !follows() && wait.Pause(tidy, nil, 10*time.Millisecond) == nil {
	}
	if f.shows(own) {
		last, cancel := context.WithTimeout(ctx, listPatience)
		defer cancel()
		u.markSuccessors(last)
	}
	return f
}

// Stopped returns the farewell of a member that has stopped without one. It goes by what listings have shown until then.
func (u *Uploader) Stopped() *Farewell {
	u.noteDifference()
	return &Farewell{u: u, late: true}
}

// patience returns how long a step of Shutdown may take, if it must leave reserve to the others.
func patience(ctx context.Context, reserve, unlimited time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return max(time.Until(end)-reserve, time.Until(end)/2)
	}
	return unlimited
}

// Finish follows the transfer of the leadership. It uploads the member's last writes, unless succeeded reports that another
// member leads, has them, and is not stopping.
func (f *Farewell) Finish(ctx context.Context, succeeded func(context.Context) bool) {
	if f == nil {
		return
	}
	relieves := func(ctx context.Context) bool {
		f.relieved.Store(!f.u.keepsDoubt() && succeeded(ctx))
		return f.relieved.Load()
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, patience(ctx, closeTime, max(flushPatience-time.Since(f.began), min(f.reserve, flushPatience))))
	defer cancel()
	if f.Err() == nil {
		relieves(ctx) // the member may apply more of that leader's entries until it is closed
		return
	}
	wg.Go(func() {
		defer cancel()
		for !relieves(ctx) && wait.Pause(ctx, nil, 100*time.Millisecond) == nil {
		}
	})
	if wait.Pause(ctx, nil, min(f.u.interval/8, closeTime)) == nil { // usually the leader has answered by then
		f.u.alone.Store(true)
		f.await(ctx, func() bool { return f.Err() == nil || f.u.Report().Superseded != nil })
	}
}

// await hurries the uploader until done returns true, or ctx is done.
func (f *Farewell) await(ctx context.Context, done func() bool) {
	const poll = 10 * time.Millisecond
	for pause, next := poll, time.Now(); ctx.Err() == nil && !done(); wait.Pause(ctx, nil, poll) {
		if time.Now().Before(next) {
			continue
		}
		f.u.poke()
		pause = min(2*pause, time.Second)
		next = time.Now().Add(pause)
	}
}

// shows reports whether a single listing has shown all changes up to m, after a base that is not in doubt. One from before
// the farewell counts only if the bucket fails or hangs.
func (f *Farewell) shows(m stop) bool {
	u := f.u
	u.mu.Lock()
	defer u.mu.Unlock()
	if f.late {
		return (u.done.hasChangesOf(m) || u.followed >= m.state.Revision) && u.memo.Doubt == 0 && u.exposed == nil
	}
	f.tried = f.tried || u.checks > f.checks || u.errs[uploadTask] != nil || time.Since(f.began) > listPatience
	return u.checked.hasChangesOf(m) && u.memo.Doubt == 0 && f.tried
}

// Err returns why the directory must be kept, or nil. The answer is final once the member applies no more entries.
func (f *Farewell) Err() error {
	if f == nil || f.relieved.Load() {
		return nil
	}
	own := f.u.stops.newest()
	shown := f.shows(own) || own.state.CommandTerm == 0 // or it has never had a leader
	f.u.mu.Lock()
	defer f.u.mu.Unlock()
	why := cmp.Or(supersededBy(f.u.successor), f.u.lastFailure)
	// After a crash, only a leader can tell whether the end of the log was applied and acknowledged before.
	switch last := &f.u.atOpen; {
	case !shown && (f.u.exposed == catalog.ErrDoubted || f.u.memo.Doubt != 0):
		return fmt.Errorf("in the archive, %w: %v", catalog.ErrDoubted, cmp.Or(why, errors.New("a new one has not finished")))
	case !shown:
		return fmt.Errorf("the archive lacks writes up to revision %d, or has not shown them: %v", own.state.Revision, cmp.Or(why, errors.New("the member has stopped before that")))
	case max(own.state.Index, f.u.checkedIndex) < last.Index && own.state.CommandTerm <= last.Term:
		return fmt.Errorf("the archive lacks the end of this member's log, which may have writes from before its start: %v", cmp.Or(why, kv.ErrNoLeader))
	}
	return nil
}
