package archiver

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// writer uploads to the archive during one term as the leader, or while a member has no leader.
// Only one goroutine changes its fields. Base backups and pruning run in other goroutines, so that
// they do not delay the chunks.
//
// A writer that is not the leader only adds committed entries to a timeline that a leader has
// acquired. It never acquires or splits a timeline, and never prunes.
type writer struct {
	*Uploader
	term         uint64 // 0 unless the member leads
	began        time.Time
	generation   uint64
	jobs         sync.WaitGroup
	liveness     livenessWriter
	compressor   compressor    // for chunks
	wakeDetector chan struct{} // wakes watchConcurrentWriters

	record         *catalog.OwnerRecord // the timeline's owner record; nil until the archive has been read
	recordStoredAt time.Time
	log            logReader // the source of the chunks' entries
	// plan restores the newest data that bucket listings have returned. It is nil if archiving can
	// continue only with a new base backup.
	plan     *catalog.Plan
	unlisted []unlistedChunk // uploaded after the end of plan
	// lastUploaded is the object after which the next chunk begins. It is not valid if plan is nil.
	// uploadedState is the state at its end, or zero if this writer does not know it.
	lastUploaded   *catalog.Object
	uploadedState  chunkBoundary
	checkedObjects map[string]bool // the names of objects that were compared with this member's log, and do not contradict it
	// objectLost is set when a listing lacks an uploaded object, and cleared when the writer has
	// read the archive again.
	objectLost bool

	lastUploadedCopy atomic.Pointer[catalog.Object] // a copy of lastUploaded after the latest step, for the goroutine of the base backup
	pendingBaseIndex atomic.Uint64                  // the running base backup's log index, which the chunks must reach even if no key has changed
	stepDone         chan struct{}                  // receives a value after each step

	// baseResult receives the running base backup when it is complete, or nil if it fails. The
	// channel is nil if no backup is running.
	baseResult    chan *catalog.Object
	cancelBase    func()
	pruneDone     chan struct{}
	pruneAt       time.Time
	nextFullCheck time.Time // see verifyUploads
}

func (w *writer) leads() bool { return w.term != 0 }

// write runs a writer until ctx is done, or the raft term has ended. term is 0 for a member that
// does not lead.
func (u *Uploader) write(ctx context.Context, term uint64) {
	w := &writer{
		Uploader:   u,
		term:       term,
		began:      time.Now(),
		generation: u.cfg.Generation(),
		liveness: livenessWriter{
			bucket: &bucket{inner: u.bucket.inner},
			prefix: markerPrefix(u.cfg.DirectoryID),
		},
		stepDone:     make(chan struct{}, 1),
		wakeDetector: make(chan struct{}, 1),
	}
	ctx, cancel := context.WithCancel(ctx)
	inherited := u.boundaries.newest().state.Revision
	u.update(func(s *archive.Status) {
		*s = archive.Status{Uploading: w.leads(), Gaps: s.Gaps}
		u.alarm = catalog.Alarm{}
		u.inheritedRevision = inherited
		u.ledTerm = max(u.ledTerm, term)
		u.archived = (chunkBoundary{at: w.began})
		u.forkCheckedTimeline = ""
		if !u.saved.BehindSince.IsZero() && u.saved.BehindSince.Before(w.began) {
			u.archived.at = u.saved.BehindSince
		}
	})
	u.report(ctx, followTask, nil)
	defer w.end()
	defer cancel()
	if w.leads() {
		w.jobs.Go(func() { w.watchConcurrentWriters(ctx) })
	}
	if u.cfg.Archive.RestoreEmpty {
		w.jobs.Go(func() { w.writeLivenessMarkers(ctx) })
	}
	for ctx.Err() == nil && (!w.leads() || u.cfg.Node.Leads(term)) {
		began := time.Now()
		more, err := w.step(ctx)
		w.lastUploadedCopy.Store(w.lastUploaded)
		wait.Wake(w.stepDone)
		pause := u.uploadInterval - time.Since(began)
		if err == nil && w.leads() && len(w.unlisted) > 0 && u.lacksInheritedWrites() {
			// A new leader is unhealthy until a listing returns its predecessor's writes, so check
			// again soon.
			pause = min(pause, max(time.Since(w.began), 100*time.Millisecond))
		}
		if !u.report(ctx, uploadTask, err) || !more {
			wait.Pause(ctx, u.wake, pause)
		}
	}
}

// lacksInheritedWrites reports whether listings have yet to return writes that were made under
// earlier leaders.
func (u *Uploader) lacksInheritedWrites() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.archived.state.Revision < u.inheritedRevision
}

// end waits for the background jobs, and clears the status and errors that apply only while the
// member uploads.
func (w *writer) end() {
	w.jobs.Wait()
	w.retainer.setExtraBytes(0)
	w.cleaningUp.Store(false)
	w.update(func(s *archive.Status) {
		if w.lag() > 0 { // keep counting the lag, because the member may soon lead again
			w.saved.BehindSince = w.archived.at
		}
		*s = archive.Status{Timeline: s.Timeline, Gaps: s.Gaps}
		w.alarm = catalog.Alarm{}
		w.livenessAlarm = catalog.Alarm{}
		w.planTimelines = nil
		if !w.stopping.Load() {
			w.verified, w.successor = chunkBoundary{}, ""
		}
	})
	for _, t := range []backgroundTask{uploadTask, baseTask, pruneTask, concurrentWriterTask, livenessTask} {
		w.cfg.Failing.Drop(string(t))
		w.update(func(*archive.Status) { w.errs[t] = nil })
	}
}

// step uploads at most one chunk, verifies earlier uploads, and starts the background jobs that are
// due. more is true if the next step should follow without a pause.
func (w *writer) step(ctx context.Context) (more bool, err error) {
	if err := w.cfg.State.Refusal(); err != nil {
		return false, err
	}
	meta, _ := w.cachedMetadata()
	w.collectJobResults()
	if w.record != nil && meta.Retired[w.record.Timeline] {
		w.reset()
	}
	if g := w.cfg.Generation(); g != w.generation && w.leads() {
		// A leader's state is replaced only to repair it, so the base backups taken from it may be
		// wrong.
		w.generation = g
		w.markSuspect(w.cfg.State.State().Index)
	}
	if w.record == nil {
		if err := w.openTimeline(ctx); err != nil || w.record == nil {
			return err == nil, err
		}
	}
	if w.plan != nil {
		if more, err = w.uploadChunk(ctx); err == nil && !more {
			w.retainer.setExtraBytes(0)
		}
	}
	if err == nil || errors.Is(err, errSuperseded) {
		err = cmp.Or(w.verifyUploads(ctx), err)
	}
	if w.record == nil { // verifyUploads has found a problem, and has reset the writer
		return false, err
	}
	if !w.leads() {
		return more, cmp.Or(err, w.startLeaderlessBase(ctx))
	}
	if err == nil && w.recordOutdated() {
		err = w.storeOwnerRecord(ctx, *w.record)
	}
	return more, cmp.Or(err, w.startDueJobs(ctx, err == nil))
}

// startDueJobs starts a base backup and pruning on the leader, if they are due. works is false if
// the current step has failed.
func (w *writer) startDueJobs(ctx context.Context, works bool) error {
	meta, _ := w.cachedMetadata()
	st := w.cfg.State.State()
	policy := catalog.BasePolicy{Key: w.encryptionKey, Format: st.Format(), Retention: w.cfg.Archive.Retention, MinChunkCost: w.limits.minChunkCost, MinReplayCost: w.limits.minReplayCost, Now: time.Now()}
	switch {
	case w.baseResult != nil:
	case !policy.BaseDue(meta.WithOwnRecord(w.record), w.plan):
		w.report(ctx, baseTask, nil) // clear the error of a failed backup that is no longer needed
	case w.cfg.Failing.Pause(string(baseTask)) > 0 && (w.plan != nil || !w.stopping.Load()): // the final flush has its own backoff
	default:
		if w.plan != nil && st.Index <= w.plan.Timeline.SuspectUpTo {
			// A backup at this log index would be suspect too, so append an entry first.
			if _, err := w.cfg.Node.Append(ctx, command.Alone(&command.Op{Kind: command.Epoch, Member: []byte(w.cfg.ID)})); err != nil {
				return err
			}
		}
		w.startBase(ctx)
	}
	if w.pruneDone == nil && w.plan != nil && w.plan.LastObject().Kind != catalog.VirtualBase && works && !time.Now().Before(w.pruneAt) {
		w.startPruning(ctx)
	}
	w.cleaningUp.Store(w.pruneDone != nil || (w.baseResult != nil && w.plan != nil && w.plan.Parent != nil))
	return nil
}

// collectJobResults handles the results of a base backup or a pruning that has ended.
func (w *writer) collectJobResults() {
	select {
	case o := <-w.baseResult:
		w.baseResult = nil
		if o != nil {
			w.switchToBase(o)
		}
	default:
	}
	select {
	case <-w.pruneDone:
		w.pruneDone = nil
		if w.failed(pruneTask) {
			w.pruneAt = time.Now().Add(w.cfg.Failing.Pause(string(pruneTask)))
		}
	default:
	}
}

// switchToBase makes the writer's restore plan begin with a new base backup, which a listing has
// returned.
func (w *writer) switchToBase(o *catalog.Object) {
	p := &catalog.Plan{Timeline: &catalog.TimelineObjects{Name: o.Timeline}, Base: o, Index: o.Index}
	if old := w.plan; old == nil {
		w.lastUploaded = o
		w.update(func(*archive.Status) { w.baseListedAt = time.Now() })
	} else {
		p.Timeline = old.Timeline
		for _, c := range old.Chunks {
			p.Extend(c)
		}
		if old.Parent != nil {
			// The plan no longer needs the ancestor timelines, so pruning examines them again.
			w.pruneAt = time.Time{}
		}
	}
	w.nextFullCheck = time.Time{} // run a full check, whose listings watchConcurrentWriters uses
	w.setPlan(p)
}

// setPlan replaces the writer's restore plan, and updates the status and the health from it. p may
// be nil.
func (w *writer) setPlan(p *catalog.Plan) {
	w.plan = p
	w.updateHealth(w.record, p)
	if p == nil {
		w.lastUploaded = nil
		w.unlisted = nil
		w.uploadedState = chunkBoundary{}
		return
	}
	w.update(func(s *archive.Status) { s.Base = p.FirstStage().Base.Point() })
	w.publishProgress(chunkBoundary{})
}

// publishProgress reports the end of the restore plan as archived, and releases the log before it.
// m is the state at that end, or zero if it is unknown.
func (w *writer) publishProgress(m chunkBoundary) {
	end := w.plan.LastObject()
	w.retainer.retainFrom(min(end.Index, w.lastUploaded.Index))
	w.update(func(s *archive.Status) {
		s.Newest = end.Point()
		if !m.at.IsZero() {
			w.archived = m
		}
	})
}

// confirmLeadership returns an error unless, at some time after the call began, this member was the
// leader and had applied all committed entries.
func (w *writer) confirmLeadership(ctx context.Context) error {
	if err := w.cfg.Node.Barrier(ctx, ctx); err != nil {
		return err
	}
	if !w.cfg.Node.Leads(w.term) {
		return kv.ErrNoLeader
	}
	return nil
}

// checkNotSuperseded is called before an upload. It returns an error if a restored cluster has
// replaced this one, because another object would then fork the archive. Only a leader with a
// quorum continues in that case, as a concurrent writer.
//
// A restoring member stores its owner record before its last check for liveness markers. This
// member uploads a marker before it lists the owner records. So at least one of the two notices the
// other.
func (w *writer) checkNotSuperseded(ctx context.Context) (err error) {
	meta, listedAt := w.cachedMetadata()
	if !w.leads() && w.cfg.Archive.RestoreEmpty && w.Report().Superseded == nil {
		if err := w.liveness.putMarker(ctx); err != nil {
			return err
		}
	}
	if !w.leads() || time.Since(listedAt) > catalog.QuietPeriod-livenessUploadTimeout {
		if meta, err = w.readMetadata(ctx); err != nil {
			return err
		}
	}
	switch successor := w.findSuccessor(meta); {
	case successor == "":
		return nil
	case w.leads():
		return w.confirmLeadership(ctx)
	default:
		return supersededBy(successor)
	}
}

// findSuccessor returns the timeline of a restored cluster that has replaced this one, or "".
// Unless the member leads, it also records the result for the status.
func (w *writer) findSuccessor(meta catalog.Metadata) string {
	own := &catalog.TimelineObjects{Name: w.record.Timeline, Origin: w.record.Origin}
	if listed := w.listedTimeline(own.Name); w.plan != nil && w.plan.LastObject().Kind != catalog.VirtualBase {
		own.Chunks = []*catalog.Object{w.plan.LastObject()}
	} else if listed != nil && listed.NewestObject() != nil {
		own = listed
	} else if len(w.unlisted) > 0 {
		own.Chunks = []*catalog.Object{w.lastUploaded}
	}
	successor := meta.Successor(own)
	if !w.leads() {
		w.update(func(*archive.Status) { w.successor = successor })
	}
	return successor
}

// uploadChunk uploads the log entries after w.lastUploaded as one chunk, if they have changed a key
// or a lease. more is true if further entries are waiting.
func (w *writer) uploadChunk(ctx context.Context) (more bool, err error) {
	newest, m := w.boundaries.newest(), w.boundaries.after(w.lastUploaded.Index)
	more = m.state.Index < newest.state.Index
	unchanged := w.uploadedState.hasChangesOf(newest) && w.lastUploaded.Revision == newest.state.Revision && w.lastUploaded.Index >= w.pendingBaseIndex.Load()
	if !more && (unchanged || m.state.Index <= w.lastUploaded.Index) {
		w.uploadedState = m
		if len(w.unlisted) == 0 {
			w.publishProgress(m)
		}
		return false, nil
	}
	if err := w.checkNotSuperseded(ctx); err != nil {
		return false, err
	}
	o, err := describeChunk(w.lastUploaded, m.state, w.encryptionKey, w.log)
	if err == nil {
		err = w.raiseLayoutVersion(ctx, w.record, o)
	}
	if err == nil {
		err = w.bucket.put(ctx, o.Name, o.Size, func(to io.Writer) error {
			return w.bucket.encrypt(to, func(to io.Writer) error {
				return w.compressor.compress(to, o, func(to io.Writer) error { return writeChunk(to, o, w.lastUploaded.Fingerprint, w.log) })
			})
		})
	}
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		if w.leads() {
			w.cfg.Logger.Warn("the log no longer has the entries that the archive needs; it gets a gap and a new base", "after", w.lastUploaded.Point())
			w.update(func(s *archive.Status) { s.Gaps++ })
		}
		w.setPlan(nil)
		return false, nil
	case err != nil:
		return false, err
	}
	w.lastUploaded, w.uploadedState = o, m
	w.unlisted = append(w.unlisted, unlistedChunk{o, m, time.Now()})
	return more, nil
}
