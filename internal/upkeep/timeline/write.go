package timeline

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
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

// writer is an Uploader's work during one term as the leader, or while it stands in for one. Only one goroutine changes its
// fields. Bases and pruning run beside it, so that they do not delay the chunks.
//
// A member that stands in adds committed entries to a timeline that a leader has claimed. It claims, splits and deletes nothing.
type writer struct {
	*Uploader
	term       uint64 // 0 unless the member leads
	began      time.Time
	generation uint64
	jobs       sync.WaitGroup
	signs      signer
	encoder    encoder       // for chunks
	claimed    chan struct{} // wakes watchRivals

	claim   *catalog.Claim // nil until the archive has been read
	claimAt time.Time      // when it was stored
	log     logReader      // of the claim's timeline
	// plan is the way to the newest point, as far as listings have shown it. It is nil if only a new base can go on.
	plan *catalog.Plan
	sent []sent // the chunks after it
	// head is the object that the next chunk continues, unless plan is nil. uploaded is the state there, or zero if this writer
	// does not know it.
	head     *catalog.Object
	uploaded stop
	examined map[string]bool // the names of objects that are known not to be foreign
	// missed is true from a listing that has lacked an object until the writer has looked again.
	missed bool

	stepHead atomic.Pointer[catalog.Object] // head after the latest step, for the base in progress
	awaited  atomic.Uint64                  // the index of that base, which the chunks must reach even if nothing has changed
	stepped  chan struct{}                  // receives a value after each step

	basing     chan *catalog.Object // receives the outcome of the base in progress, nil for a failure; nil if there is none
	cancelBase func()
	pruning    chan struct{}
	pruneAt    time.Time
	checkAt    time.Time // see check
}

func (w *writer) leads() bool { return w.term != 0 }

// write uploads until ctx is done, or the term has ended. term is 0 for a member that does not lead.
func (u *Uploader) write(ctx context.Context, term uint64) {
	w := &writer{Uploader: u, term: term, began: time.Now(), generation: u.cfg.Generation(), signs: signer{bucket: &bucket{inner: u.bucket.inner}},
		stepped: make(chan struct{}, 1), claimed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	inherited := u.stops.newest().state.Revision
	u.update(func(s *archive.Status) {
		*s, u.alarm, u.inherited = archive.Status{Uploading: w.leads(), Gaps: s.Gaps}, catalog.Alarm{}, inherited
		if u.done = (stop{at: w.began}); !u.memo.Behind.IsZero() && u.memo.Behind.Before(w.began) {
			u.done.at = u.memo.Behind
		}
	})
	u.report(ctx, followTask, nil)
	defer w.end()
	defer cancel()
	if w.leads() {
		w.jobs.Go(func() { w.watchRivals(ctx) })
	}
	if u.cfg.Signs {
		w.jobs.Go(func() { w.leaveSigns(ctx) })
	}
	for ctx.Err() == nil && (!w.leads() || u.cfg.Node.Leads(term)) {
		began := time.Now()
		more, err := w.step(ctx)
		w.stepHead.Store(w.head)
		wait.Wake(w.stepped)
		pause := u.interval - time.Since(began)
		if err == nil && w.leads() && len(w.sent) > 0 && u.lacksInherited() { // it is not healthy until a listing shows them
			pause = min(pause, max(time.Since(w.began), 100*time.Millisecond))
		}
		if !u.report(ctx, uploadTask, err) || !more {
			wait.Pause(ctx, u.wake, pause)
		}
	}
}

func (u *Uploader) lacksInherited() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.done.state.Revision < u.inherited
}

// end withdraws what holds only while the member writes.
func (w *writer) end() {
	w.jobs.Wait()
	w.hold.allow(0)
	w.untidy.Store(false)
	w.update(func(s *archive.Status) {
		if w.lag() > 0 { // the member may soon lead again
			w.memo.Behind = w.done.at
		}
		*s, w.alarm, w.pile, w.lineage = archive.Status{Timeline: s.Timeline, Gaps: s.Gaps}, catalog.Alarm{}, catalog.Alarm{}, nil
		if !w.stopping.Load() {
			w.checked, w.successor = stop{}, ""
		}
	})
	for _, t := range []task{uploadTask, baseTask, pruneTask, rivalTask, signTask} {
		w.cfg.Failing.Drop(string(t))
		w.update(func(*archive.Status) { w.errs[t] = nil })
	}
}

// step does what is due. more is true if the next step should follow at once.
func (w *writer) step(ctx context.Context) (more bool, err error) {
	//lint:ignore SA1019 replkv itself may use it
	if err := w.cfg.State.Refusal(); err != nil {
		return false, err
	}
	all, _ := w.knownClaims()
	if w.collect(); w.claim != nil && all.Retired[w.claim.Timeline] {
		w.reset()
	}
	if g := w.cfg.Generation(); g != w.generation && w.leads() { // it has been repaired
		w.generation = g
		w.distrust(w.cfg.State.State().Index)
	}
	if w.claim == nil {
		if err := w.begin(ctx); err != nil || w.claim == nil {
			return err == nil, err
		}
	}
	if w.plan != nil {
		if more, err = w.uploadChunk(ctx); err == nil && !more {
			w.hold.allow(0)
		}
	}
	if err == nil || errors.Is(err, errSuperseded) {
		err = cmp.Or(w.check(ctx), err)
	}
	if w.claim == nil { // the check has found a fault
		return false, err
	}
	if !w.leads() {
		return more, cmp.Or(err, w.standInForBase(ctx))
	}
	if err == nil && w.claimOutdated() {
		err = w.putClaim(ctx, *w.claim)
	}
	return more, cmp.Or(err, w.keepUp(ctx, err == nil))
}

// keepUp starts the leader's jobs that are due. works is false if the step has failed.
func (w *writer) keepUp(ctx context.Context, works bool) error {
	all, _ := w.knownClaims()
	st := w.cfg.State.State()
	policy := catalog.BasePolicy{Key: w.key, Format: st.Format(), Retention: w.cfg.Archive.Retention, LeastCost: w.limits.leastCost, LeastReplay: w.limits.leastReplay, Now: time.Now()}
	switch {
	case w.basing != nil:
	case !policy.Due(all.WithOwn(w.claim), w.plan):
		w.report(ctx, baseTask, nil) // one that has failed may have turned out to be unnecessary
	case w.cfg.Failing.Pause(string(baseTask)) > 0:
	default:
		if w.plan != nil && st.Index <= w.plan.Timeline.Doubt { // a base of this state would be in doubt, too
			if _, err := w.cfg.Node.Append(ctx, command.Alone(&command.Op{Kind: command.Epoch, Member: []byte(w.cfg.ID)})); err != nil {
				return err
			}
		}
		w.startBase(ctx)
	}
	if w.pruning == nil && w.plan != nil && w.plan.End().Kind != catalog.Inherited && works && !time.Now().Before(w.pruneAt) {
		w.startPruning(ctx)
	}
	w.untidy.Store(w.pruning != nil || w.basing != nil && w.plan != nil && w.plan.Parent != nil)
	return nil
}

// collect takes over the results of the jobs that have ended.
func (w *writer) collect() {
	select {
	case o := <-w.basing:
		if w.basing = nil; o != nil {
			w.rebase(o)
		}
	default:
	}
	select {
	case <-w.pruning:
		w.pruning = nil
		if w.failed(pruneTask) {
			w.pruneAt = time.Now().Add(w.cfg.Failing.Pause(string(pruneTask)))
		}
	default:
	}
}

// rebase begins the plan with a base that a listing has shown.
func (w *writer) rebase(o *catalog.Object) {
	p := &catalog.Plan{Timeline: &catalog.Contents{Name: o.Timeline}, Base: o, Index: o.Index}
	if old := w.plan; old == nil {
		w.head = o
		w.update(func(*archive.Status) { w.basedAt = time.Now() })
	} else {
		p.Timeline = old.Timeline
		for _, c := range old.Chunks {
			p.Extend(c)
		}
		if old.Parent != nil { // its ancestors can be settled
			w.pruneAt = time.Time{}
		}
	}
	w.checkAt = time.Time{} // for watchRivals
	w.adopt(p)
}

// adopt publishes a plan, which may be nil.
func (w *writer) adopt(p *catalog.Plan) {
	w.plan = p
	if w.conclude(w.claim, p); p == nil {
		w.head, w.sent, w.uploaded = nil, nil, stop{}
		return
	}
	w.update(func(s *archive.Status) { s.Base = p.Root().Base.Point() })
	w.advanced(stop{})
}

// advanced publishes the end of the plan. m is the state there, or zero if that is not known.
func (w *writer) advanced(m stop) {
	end := w.plan.End()
	w.hold.from(min(end.Index, w.head.Index))
	w.update(func(s *archive.Status) {
		if s.Newest = end.Point(); !m.at.IsZero() {
			w.done = m
		}
	})
}

// confirm returns an error unless this member has led, and applied all committed entries, at some time after the call.
func (w *writer) confirm(ctx context.Context) error {
	if err := w.cfg.Node.Barrier(ctx, ctx); err != nil {
		return err
	}
	if !w.cfg.Node.Leads(w.term) {
		return kv.ErrNoLeader
	}
	return nil
}

// mayAdd returns an error if a restored cluster has taken the place of this one, because another object would then fork the
// archive. Only a leader with a quorum goes on, as that cluster's rival.
//
// Founders store their claim before their last look for signs of life. So a member that lists the claims after its sign sees
// them, or is seen.
func (w *writer) mayAdd(ctx context.Context) (err error) {
	all, listedAt := w.knownClaims()
	if !w.leads() && w.cfg.Signs && w.Report().Superseded == nil {
		if err := w.signs.sign(ctx); err != nil {
			return err
		}
	}
	if !w.leads() || time.Since(listedAt) > catalog.Silence-signPatience {
		if all, err = w.claims(ctx); err != nil {
			return err
		}
	}
	switch successor := w.successorIn(all); {
	case successor == "":
		return nil
	case w.leads():
		return w.confirm(ctx)
	default:
		return supersededBy(successor)
	}
}

// successorIn returns the result of claims.successor, and publishes it unless the member leads.
func (w *writer) successorIn(all catalog.Claims) string {
	own := &catalog.Contents{Name: w.claim.Timeline, Origin: w.claim.Origin}
	if listed := w.lineageOf(own.Name); w.plan != nil && w.plan.End().Kind != catalog.Inherited {
		own.Chunks = []*catalog.Object{w.plan.End()}
	} else if listed != nil && listed.Furthest() != nil {
		own = listed
	} else if len(w.sent) > 0 {
		own.Chunks = []*catalog.Object{w.head}
	}
	successor := all.Successor(own)
	if !w.leads() {
		w.update(func(*archive.Status) { w.successor = successor })
	}
	return successor
}

// uploadChunk uploads the entries after the head, if they have changed anything. more is true if some are left.
func (w *writer) uploadChunk(ctx context.Context) (more bool, err error) {
	newest, m := w.stops.newest(), w.stops.after(w.head.Index)
	more = m.state.Index < newest.state.Index
	unchanged := w.uploaded.hasChangesOf(newest) && w.head.Revision == newest.state.Revision && w.head.Index >= w.awaited.Load()
	if !more && (unchanged || m.state.Index <= w.head.Index) {
		if w.uploaded = m; len(w.sent) == 0 {
			w.advanced(m)
		}
		return false, nil
	}
	if err := w.mayAdd(ctx); err != nil {
		return false, err
	}
	o, err := describeChunk(w.head, m.state, w.key, w.log)
	if err == nil {
		err = w.raiseLayout(ctx, w.claim, o)
	}
	if err == nil {
		err = w.bucket.put(ctx, o.Name, o.Size, func(to io.Writer) error {
			return w.bucket.encrypt(to, func(to io.Writer) error {
				return w.encoder.compress(to, o, func(to io.Writer) error { return writeChunk(to, o, w.head.Seal, w.log) })
			})
		})
	}
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		if w.leads() {
			w.cfg.Logger.Warn("the log no longer has the entries that the archive needs; it gets a gap and a new base", "after", w.head.Point())
			w.update(func(s *archive.Status) { s.Gaps++ })
		}
		w.adopt(nil)
		return false, nil
	case err != nil:
		return false, err
	}
	w.head, w.uploaded = o, m
	w.sent = append(w.sent, sent{o, m, time.Now()})
	return more, nil
}
