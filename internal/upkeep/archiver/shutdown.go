package archiver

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
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

const (
	// defaultFlushTimeout is how long Shutdown waits for the last writes to be archived if its
	// context has no deadline.
	defaultFlushTimeout = 10 * time.Second
	// cleanupTimeout is how long a stopping leader waits for pruning or a base backup that would
	// make the next restore faster.
	cleanupTimeout = 2 * time.Second
	// finalListingTimeout is how long a stopping member waits for a fresh bucket listing, if an
	// earlier listing has already returned all of its writes.
	finalListingTimeout = 2 * time.Second
	// closeReserve is the time before Shutdown's deadline that is reserved for closing the member.
	closeReserve = 250 * time.Millisecond
	// ownElectionTimeout is how long a stopping sole voter waits until it leads.
	ownElectionTimeout = time.Second
)

// FinalUpload is the final flush to the archive during a member's Shutdown or Close. It succeeds if a
// bucket listing has returned everything that the member has applied. It also succeeds if a leader
// remains that is not stopping, because that leader's own Shutdown will do the same flush. A nil
// FinalUpload does nothing.
type FinalUpload struct {
	u                  *Uploader
	began              time.Time
	reserve            time.Duration
	verifyCountAtStart int         // Uploader.verifyCount when the shutdown began
	relisted           bool        // a fresh listing has been attempted; protected by Uploader.mu
	alreadyStopped     bool        // the member had stopped before Shutdown was called
	rivalsChecked      atomic.Bool // checkRivals need not try again
	listingsAtStart    int64       // bucket.listings when the shutdown began
	// handedOver is true if another leader has this member's writes, and will archive them.
	handedOver atomic.Bool
	orphan     atomic.Uint64 // the latest result of orphanedWrite, because Err cannot read the log
}

// Stop begins the final flush of a Shutdown. A leader uploads its writes while it still leads. Stop
// returns early enough to leave the duration reserve for the rest of Shutdown, or half of the time
// until the deadline if that is less.
func (u *Uploader) Stop(ctx context.Context, reserve time.Duration) *FinalUpload {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout(ctx, reserve, defaultFlushTimeout))
	defer cancel()
	f := &FinalUpload{u: u, began: time.Now(), reserve: reserve}
	f.flush(ctx, u.follows)
	return f
}

// Complete is the whole final flush of a sole voter's Close. The member must not acknowledge writes
// any more. Complete retries until ctx is done. It returns an error if the archive may lack writes.
func (u *Uploader) Complete(ctx context.Context) error {
	f := &FinalUpload{u: u, began: time.Now()}
	own := f.flush(ctx, func() bool { return false })
	return cmp.Or(f.lacks(own), f.uncheckedRivals())
}

func (u *Uploader) follows() bool { return !u.cfg.Node.Leads(u.cfg.State.State().CommandTerm) }

// flush waits until the archive has the member's present state, givesUp returns true, or ctx is
// done. It returns that state.
func (f *FinalUpload) flush(ctx context.Context, givesUp func() bool) chunkBoundary {
	u := f.u
	u.awaitOwnElection(ctx)
	own := u.boundaries.newest()
	u.noteDivergence()
	u.update(func(*archive.Status) { f.verifyCountAtStart = u.verifyCount })
	f.listingsAtStart = u.bucket.listings.Load()
	u.stopping.Store(true)
	u.await(ctx, func() bool { return givesUp() || f.isArchived(own) })
	f.checkRivals(ctx, own) // before the cleanup, which may use up the time
	tidy, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	for u.cleaningUp.Load() && !givesUp() && wait.Pause(tidy, nil, 10*time.Millisecond) == nil {
	}
	return own
}

// checkRivals marks the clusters that were restored from this one, once the archive has all writes
// up to own. A member that stops alone retries. It insists until ctx is done, unless no listing has
// succeeded since the stop began. Other members make one short attempt.
func (f *FinalUpload) checkRivals(ctx context.Context, own chunkBoundary) {
	if f.rivalsChecked.Load() || !f.isArchived(own) {
		return
	}
	u := f.u
	insists := func() bool { return u.stopsAlone() && u.bucket.listings.Load() > f.listingsAtStart }
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.AfterFunc(finalListingTimeout, func() {
		if !insists() {
			cancel()
		}
	})
	defer limit.Stop()
	err := u.markRestoredClusters(ctx)
	for !u.report(ctx, concurrentWriterTask, err) && u.stopsAlone() && wait.Pause(ctx, nil, maxRetryPause) == nil {
		err = u.markRestoredClusters(ctx)
	}
	if !insists() {
		err = nil
	}
	f.rivalsChecked.Store(err == nil)
	u.update(func(*archive.Status) { u.rivalsErr = err })
}

// uncheckedRivals returns an error if checkRivals has insisted in vain.
func (f *FinalUpload) uncheckedRivals() error {
	f.u.mu.Lock()
	defer f.u.mu.Unlock()
	if f.u.rivalsErr == nil {
		return nil
	}
	return fmt.Errorf("the last check for other writers has failed, so a restore may overlook writes if another process has run beside this one: %v", f.u.rivalsErr)
}

// awaitOwnElection lets a sole voter that has just started become the leader. Only then has it
// applied its whole log. If it stopped during that election, it might store an owner record without
// data, which keeps the next member from starting.
func (u *Uploader) awaitOwnElection(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(ownElectionTimeout, stepTimeout(ctx, ownElectionTimeout, ownElectionTimeout)))
	defer cancel()
	for u.cfg.SoleVoter() && u.follows() && wait.Pause(ctx, nil, time.Millisecond) == nil {
	}
}

// Stopped is used instead of Stop if the member has already stopped, for example after a failure.
// The result uploads nothing, and judges by the listings made before.
func (u *Uploader) Stopped() *FinalUpload {
	u.noteDivergence()
	return &FinalUpload{u: u, alreadyStopped: true}
}

// stepTimeout returns how long one step of Shutdown may take if it must leave reserve for the later
// steps. It is at least half of the remaining time. If ctx has no deadline, the result is
// unlimited, the caller's default.
func stepTimeout(ctx context.Context, reserve, unlimited time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return max(time.Until(end)-reserve, time.Until(end)/2)
	}
	return unlimited
}

// Finish is called after the leadership has been transferred. It uploads the member's last writes,
// unless succeeded reports that another member leads, has those writes, and is not stopping.
func (f *FinalUpload) Finish(ctx context.Context, succeeded func(context.Context) bool) {
	if f == nil {
		return
	}
	relieves := func(ctx context.Context) bool {
		f.handedOver.Store(!f.u.hasUnpublishedSuspicion() && succeeded(ctx))
		return f.handedOver.Load()
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout(ctx, closeReserve, max(defaultFlushTimeout-time.Since(f.began), min(f.reserve, defaultFlushTimeout))))
	defer cancel()
	archived := func() bool {
		f.orphan.Store(f.u.orphanedWrite(ctx))
		return f.lacks(f.u.boundaries.newest()) == nil
	}
	if f.u.stopsAlone() { // Stop may have run out of time
		defer func() { f.checkRivals(ctx, f.u.boundaries.newest()) }()
	}
	// The member may apply more of the leader's entries until it is closed, also while it asks.
	if archived() && (relieves(ctx) || archived()) {
		return
	}
	wg.Go(func() {
		defer cancel()
		for !relieves(ctx) && wait.Pause(ctx, nil, 100*time.Millisecond) == nil {
		}
	})
	if wait.Pause(ctx, nil, min(f.u.uploadInterval/8, closeReserve)) == nil { // a leader that takes over has usually answered within this pause
		f.u.flushesAlone.Store(true)
		f.u.await(ctx, func() bool { return archived() || f.u.Report().Superseded != nil })
	}
}

// orphanedWrite returns the log index of the newest write that this member has not applied, and that
// a vanished leader may have acknowledged, or 0. A leader that still runs, or stops in order, has
// applied all that it has acknowledged, so its own Shutdown answers for that.
func (u *Uploader) orphanedWrite(ctx context.Context) uint64 {
	u.mu.Lock()
	followed, ledTerm := u.followed, u.ledTerm
	u.mu.Unlock()
	if followed == "" {
		return 0
	}
	entry := u.lastWriteAfter(u.cfg.State.State().Index)
	if entry != nil && (ledTerm == 0 || entry.Term != ledTerm) && u.cfg.MayHaveVanished(ctx, followed) {
		return entry.Index
	}
	return 0
}

// isArchived reports whether a single bucket listing has returned all changes up to m, after a base
// backup that is not suspect. A listing from before the shutdown counts only if the bucket fails or
// hangs.
func (f *FinalUpload) isArchived(m chunkBoundary) bool {
	u := f.u
	u.mu.Lock()
	defer u.mu.Unlock()
	if f.alreadyStopped {
		return (u.archived.hasChangesOf(m) || u.seenRevision >= m.state.Revision) && u.saved.SuspectUpTo == 0 && u.unreliable == nil
	}
	f.relisted = f.relisted || u.verifyCount > f.verifyCountAtStart || u.errs[uploadTask] != nil || time.Since(f.began) > finalListingTimeout
	return u.verified.hasChangesOf(m) && u.saved.SuspectUpTo == 0 && f.relisted
}

// Err returns an error if the archive may lack writes of this member, so that its data directory
// must be kept. The answer is final once the member applies no more entries.
func (f *FinalUpload) Err() error {
	if f == nil || f.handedOver.Load() {
		return nil
	}
	return cmp.Or(f.lacks(f.u.boundaries.newest()), f.uncheckedRivals())
}

// lacks returns an error if the archive may lack writes up to own.
func (f *FinalUpload) lacks(own chunkBoundary) error {
	shown := f.isArchived(own) || own.state.CommandTerm == 0 // a member that has never had a leader has nothing to archive
	f.u.mu.Lock()
	defer f.u.mu.Unlock()
	why := cmp.Or(supersededBy(f.u.successor), f.u.lastFailure, f.u.Refusal())
	// After a crash, only a leader can tell whether the entries at the end of the log were
	// committed and acknowledged.
	switch last := &f.u.lastEntryAtOpen; {
	case !shown && (f.u.unreliable == catalog.ErrSuspectBase || f.u.saved.SuspectUpTo != 0):
		return fmt.Errorf("in the archive, %w: %v", catalog.ErrSuspectBase, cmp.Or(why, errors.New("a new one has not finished")))
	case !shown:
		return fmt.Errorf("the archive lacks writes up to revision %d, or has not shown them: %v", own.state.Revision, cmp.Or(why, errors.New("the member has stopped before that")))
	case max(own.state.Index, f.u.verifiedIndex) < last.Index && own.state.CommandTerm <= last.Term:
		return fmt.Errorf("the archive lacks the end of this member's log, which may have writes from before its start: %v", cmp.Or(why, kv.ErrNoLeader))
	case max(own.state.Index, f.u.verifiedIndex) < f.orphan.Load():
		return fmt.Errorf("the archive lacks the end of this member's log, which has a write that a lost leader may have acknowledged: %v", cmp.Or(why, kv.ErrNoLeader))
	}
	return nil
}
