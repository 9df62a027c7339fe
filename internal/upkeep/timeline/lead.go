package timeline

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
)

// leader is an Uploader's work during one term. Only one goroutine changes its fields. Bases and pruning run
// beside it, so that they do not delay the chunks.
type leader struct {
	*Uploader
	term       uint64
	began      time.Time
	generation uint64
	jobs       sync.WaitGroup
	encoder    encoder       // for chunks
	claimed    chan struct{} // wakes watchRivals

	claim   *claim    // nil until the archive has been read
	claimAt time.Time // when it was stored
	// head is the object that the next chunk continues. It is nil if only a new base can go on.
	head *object
	base *object // the newest one that is verified
	cost int64   // of replaying the chunks after base
	// chunks lead from base to head, and a listing has shown the first shown of them. uploaded is the state at head, or
	// zero if this leader does not know it.
	chunks   []sent
	shown    int
	uploaded stop
	// doubtful is true if the state at head was not the same on this member, so a restore may fail there.
	doubtful bool
	// missed is true from a listing that has lacked an object until the leader has looked again.
	missed bool

	stepHead atomic.Pointer[object] // head after the latest step, for the base in progress
	stepped  chan struct{}          // receives a value after each step

	basing     chan *object // receives the outcome of the base in progress, nil for a failure; nil if there is none
	cancelBase func()
	pruning    chan struct{}
	pruneAt    time.Time
	checkAt    time.Time // see check
}

// lead uploads until ctx is done.
func (u *Uploader) lead(ctx context.Context, term uint64) {
	l := &leader{Uploader: u, term: term, began: time.Now(), generation: u.cfg.Generation(), stepped: make(chan struct{}, 1), claimed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	u.update(func(s *archive.Status) {
		*s, u.alarm = archive.Status{Uploading: true, Gaps: s.Gaps}, Alarm{}
		if u.done, u.checked = (stop{at: l.began}), (stop{}); !u.memo.Behind.IsZero() && u.memo.Behind.Before(l.began) {
			u.done.at = u.memo.Behind
		}
	})
	u.report(ctx, followTask, nil)
	defer func() {
		cancel()
		l.jobs.Wait()
		u.hold.allow(0)
		u.update(func(s *archive.Status) { *s, u.alarm = archive.Status{Timeline: s.Timeline, Gaps: s.Gaps}, Alarm{} })
		for _, t := range []task{uploadTask, baseTask, pruneTask, rivalTask, signTask} {
			u.cfg.Failing.Drop(string(t))
			u.update(func(*archive.Status) { u.errs[t] = nil })
		}
	}()
	l.jobs.Go(func() { l.watchRivals(ctx) })
	if u.cfg.Signs {
		l.jobs.Go(func() { l.leaveSigns(ctx) })
	}
	for ctx.Err() == nil && u.cfg.Node.Leads(term) {
		began := time.Now()
		more, err := l.step(ctx)
		l.stepHead.Store(l.head)
		wait.Wake(l.stepped)
		if !u.report(ctx, uploadTask, err) || !more {
			wait.Pause(ctx, u.wake, u.interval-time.Since(began))
		}
	}
}

// step does what is due. more is true if the next step should follow at once.
func (l *leader) step(ctx context.Context) (more bool, err error) {
	//lint:ignore SA1019 replkv itself may use it
	if err := l.cfg.State.Refusal(); err != nil {
		return false, err
	}
	if l.collect(); l.claim != nil && l.knownClaims().retired[l.claim.Timeline] {
		l.reset()
	}
	if l.claim == nil {
		if err := l.begin(ctx); err != nil || l.claim == nil {
			return err == nil, err
		}
	}
	if g := l.cfg.Generation(); g != l.generation {
		l.generation, l.doubtful = g, true
	}
	if l.head != nil {
		if more, err = l.uploadChunk(ctx); err == nil && !more {
			l.hold.allow(0)
		}
	}
	if err == nil {
		err = l.check(ctx)
	}
	if l.claim == nil { // the check has found a fault
		return false, err
	}
	if dirHashes := l.dirHashes(); err == nil && l.claimOutdated(dirHashes) {
		err = l.putClaim(ctx, *l.claim, dirHashes)
	}
	switch {
	case l.basing != nil:
	case !l.needsBase():
		l.report(ctx, baseTask, nil) // one that has failed may have turned out to be unnecessary
	case l.cfg.Failing.Pause(string(baseTask)) == 0:
		l.startBase(ctx)
	}
	if l.pruning == nil && l.head != nil && err == nil && !time.Now().Before(l.pruneAt) {
		l.startPruning(ctx)
	}
	return more, err
}

// claimOutdated reports whether the claim lacks something that this leader knows, or has been lost.
func (l *leader) claimOutdated(dirHashes []string) bool {
	c := l.claim
	lost := time.Since(l.claimAt) > 2*checkInterval && !slices.Contains(l.knownClaims().timelines(), c.Timeline)
	return lost || !c.names(dirHashes) || c.Origin.Timeline == "" && l.origin.Timeline != "" || c.Retention != l.retention(c.Retention) ||
		c.Version < layoutFor(l.cfg.State.State().Format())
}

// collect takes over the results of the jobs that have ended.
func (l *leader) collect() {
	select {
	case o := <-l.basing:
		if l.basing = nil; o != nil {
			l.base, l.cost, l.doubtful = o, 0, false
			if l.dropCovered(); l.head == nil {
				l.head = o
				l.advanced(o, stop{})
			}
			l.update(func(s *archive.Status) { s.Base = o.point() })
		}
	default:
	}
	if l.pruning != nil {
		select {
		case <-l.pruning:
			l.pruning = nil
			if l.failed(pruneTask) {
				l.pruneAt = time.Now().Add(l.cfg.Failing.Pause(string(pruneTask)))
			}
		default:
		}
	}
}

// advanced publishes that a listing has shown the archive up to o. m is the state there, or zero if that is not known.
func (l *leader) advanced(o *object, m stop) {
	l.hold.from(o.index)
	l.update(func(s *archive.Status) {
		if s.Newest = o.point(); !m.at.IsZero() {
			l.done = m
		}
	})
	if l.cfg.Archive.RestoreEmpty && o.kind == base { // only a timeline with data can be a branch
		wait.Wake(l.claimed)
	}
}

// begin finds the cluster's timeline, and the point from which it goes on.
func (l *leader) begin(ctx context.Context) error {
	all, err := l.claims(ctx)
	if err != nil {
		return err
	}
	dirHashes := l.dirHashes()
	if len(dirHashes) == 0 { // no claim would match, so this would begin another timeline
		return errors.New("the cluster has not recorded the directories of a majority of its voters yet")
	}
	own, tip, err := l.findOwn(ctx, all, dirHashes)
	if err != nil {
		return err
	}
	if all.retired[own.Timeline] {
		l.entered(own.Timeline)
		return retiredAlarm(own.Timeline).Err
	}
	if l.key == noKey && !l.cfg.Archive.Unencrypted {
		if err := checkPlain(ctx, l.bucket, all, tip, own.Origin); err != nil {
			return err
		}
	}
	if l.missed && (tip.furthest() == nil || tip.missing(tip.stretches()) != "") {
		l.update(func(s *archive.Status) { s.Gaps++ })
	}
	l.missed = false
	l.base, l.cost, l.checkAt = last(tip.usableBases()), 0, time.Now().Add(checkInterval)
	if tip.furthest() == nil {
		if len(all.list) > 0 && own.name == "" && own.Origin.Timeline == "" {
			l.cfg.Logger.Warn("the archive contains another cluster; a restore will have to name the timeline", "timeline", own.Timeline)
		}
		if err := l.putClaim(ctx, *own, dirHashes); err != nil || len(all.of(dirHashes)) > 0 {
			return err
		}
		return l.checkFirstClaim(ctx, dirHashes)
	}
	//lint:ignore SA1019 replkv itself may use it
	if sum, err := l.cfg.State.ChainAt(tip.furthest().index); err == nil && chainOf(sum[:]) != tip.furthest().chain {
		l.doubtful = true
	}
	l.claim = own
	if stretches := tip.stretches(); tip.missing(stretches) != "" {
		l.cfg.Logger.Warn("the archive has lost an object; adding a new base", "problem", tip.missing(stretches))
	} else {
		for _, o := range last(stretches).chunks {
			l.chunks, l.cost = append(l.chunks, sent{object: o}), l.cost+max(o.size, l.limits.leastCost)
		}
		l.head, l.shown = last(stretches).end(), len(l.chunks)
		l.advanced(l.head, stop{})
	}
	l.update(func(s *archive.Status) { s.Base = l.base.point() })
	l.entered(own.Timeline)
	return nil
}

// findOwn returns the claim and the contents of the timeline that this cluster continues or begins.
func (l *leader) findOwn(ctx context.Context, all claims, dirHashes []string) (*claim, *contents, error) {
	candidates, err := l.candidates(ctx, all, dirHashes, 0)
	if err == nil && len(candidates) > 0 {
		err = l.confirm(ctx) // they may have objects from a later leader
	}
	if err != nil {
		return nil, nil, err
	}
	h := l.history(true)
	for _, x := range candidates {
		h.examine(x)
	}
	own := &claim{Timeline: digest("timeline", dirHashes, l.term), Origin: l.origin}
	switch x, ok := choose(candidates, l.remembered()); {
	case x == nil:
	case ok:
		return x.claim, x.tip, nil
	default:
		own = h.split(x, dirHashes, l.term)
		l.cfg.Logger.Warn("this cluster's log does not continue its timeline, so its disks were copied or set back; beginning a branch",
			"timeline", x.claim.Timeline, "branch", own.Timeline)
	}
	return own, all.contents(own.Timeline), nil
}

// entered publishes the cluster's timeline.
func (l *leader) entered(timeline string) {
	if l.Status().Timeline != timeline {
		l.update(func(s *archive.Status) { s.Timeline, l.memo.Timeline = timeline, timeline })
		wait.Wake(l.claimed)
	}
}

// confirm returns an error unless this member has led, and applied all committed entries, at some time after the call.
func (l *leader) confirm(ctx context.Context) error {
	if err := l.cfg.Node.Barrier(ctx, ctx); err != nil {
		return err
	}
	if !l.cfg.Node.Leads(l.term) {
		return kv.ErrNoLeader
	}
	return nil
}

// putClaim claims a timeline, and confirms that this member was still the leader afterwards. So every later
// leader finds this claim, and none of a higher term names another timeline.
func (l *leader) putClaim(ctx context.Context, c claim, dirHashes []string) error {
	st := l.cfg.State.State()
	c.Term, c.DirHashes, c.Origin = l.term, dirHashes, cmp.Or(c.Origin, l.origin) // only members that were restored know the origin
	c.Retention, c.Version, c.Index, c.Seal = l.retention(c.Retention), layoutFor(st.Format()), 0, 0
	c.Reach = datadir.ReachOf(st)
	if entry := new(raft.Log); l.cfg.Log.GetLog(st.Index, entry) == nil {
		c.Index, c.Seal = st.Index, sealOf(entry)
	}
	if err := c.put(ctx, l.bucket); err != nil {
		return err
	}
	if err := l.confirm(ctx); err != nil {
		return err
	}
	l.claim, l.claimAt = &c, time.Now()
	l.entered(c.Timeline)
	return nil
}

// uploadChunk uploads the entries after the head, if they have changed anything. more is true if some are left.
func (l *leader) uploadChunk(ctx context.Context) (more bool, err error) {
	newest, m := l.stops.newest(), l.stops.after(l.head.index)
	more = m.state.Index < newest.state.Index
	unchanged := l.uploaded.hasChangesOf(newest) && l.head.revision == newest.state.Revision
	if !more && (unchanged || m.state.Index <= l.head.index) {
		if l.uploaded = m; l.shown == len(l.chunks) {
			l.advanced(l.head, m)
		}
		return false, nil
	}
	o, err := describeChunk(l.head, m.state, l.key, l.cfg.Log)
	if err == nil {
		err = l.raiseLayout(ctx, l.claim, o)
	}
	if err == nil {
		err = l.bucket.put(ctx, o.name, o.size, func(w io.Writer) error {
			return l.bucket.encrypt(w, func(w io.Writer) error {
				return l.encoder.compress(w, o, func(w io.Writer) error { return writeChunk(w, o, l.head.seal, l.cfg.Log) })
			})
		})
	}
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		l.cfg.Logger.Warn("the log no longer has the entries that the archive needs; it gets a gap and a new base", "after", l.head.point())
		l.update(func(s *archive.Status) { s.Gaps++ })
		l.head, l.chunks, l.shown, l.uploaded = nil, nil, 0, stop{}
		return false, nil
	case err != nil:
		return false, err
	}
	l.head, l.uploaded, l.cost = o, m, l.cost+max(o.size, l.limits.leastCost)
	l.chunks = append(l.chunks, sent{o, m, time.Now()})
	return more, nil
}
