package timeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// leader is an Uploader's work during one term. Only one goroutine changes its fields. Bases and pruning run
// beside it, so that they do not delay the chunks.
type leader struct {
	*Uploader
	term       uint64
	generation uint64
	jobs       sync.WaitGroup

	claim *claim // nil until the archive has been read
	// head is the object that the next chunk continues. It is nil if only a new base can go on.
	head *object
	base *object // the newest one that is verified
	cost int64   // of replaying the chunks after base
	// doubtful is true if the state at head was not the same on this member, so a restore may fail there.
	doubtful bool

	stepHead atomic.Pointer[object] // head after the latest step, for the base in progress
	stepped  chan struct{}          // receives a value after each step

	basing  chan *object // receives the outcome of the base in progress, nil for a failure; nil if there is none
	pruning chan struct{}
	pruneAt time.Time
	checkAt time.Time // see checkArchive
	listed  uint64    // the index up to which a listing has shown all entries
}

// lead uploads until ctx is done.
func (u *Uploader) lead(ctx context.Context, term uint64) {
	l := &leader{Uploader: u, term: term, generation: u.cfg.Generation(), stepped: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	u.update(func(s *archive.Status) { s.Uploading, u.done, u.shown = true, stop{at: time.Now()}, stop{} })
	u.report(ctx, followTask, nil)
	defer func() {
		cancel()
		l.jobs.Wait()
		u.hold.allow(0)
		u.update(func(s *archive.Status) { *s = archive.Status{Timeline: s.Timeline, Gaps: s.Gaps} })
		for _, t := range []task{uploadTask, baseTask, pruneTask} {
			u.report(ctx, t, nil)
		}
	}()
	for ctx.Err() == nil && u.cfg.Node.Leads(term) {
		began := time.Now()
		more, err := l.step(ctx)
		l.stepHead.Store(l.head)
		select {
		case l.stepped <- struct{}{}:
		default:
		}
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
	l.collect()
	if err := l.checkArchive(ctx); err != nil {
		return false, err
	}
	if l.claim == nil {
		if err := l.begin(ctx); err != nil {
			return false, err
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
	if dirHashes := l.dirHashes(); err == nil && l.claimOutdated(dirHashes) {
		err = l.putClaim(ctx, *l.claim, dirHashes)
	}
	if l.basing == nil && l.needsBase() && l.cfg.Failing.Pause(string(baseTask)) == 0 {
		l.startBase(ctx)
	}
	if l.pruning == nil && l.head != nil && !time.Now().Before(l.pruneAt) {
		l.startPruning(ctx)
	}
	return more, err
}

// claimOutdated reports whether the claim lacks something that this leader knows.
func (l *leader) claimOutdated(dirHashes []string) bool {
	return !l.claim.names(dirHashes) || l.claim.Origin.Timeline == "" && l.origin.Timeline != "" || l.claim.Retention != l.cfg.Archive.Retention
}

// collect takes over the results of the jobs that have ended.
func (l *leader) collect() {
	select {
	case o := <-l.basing:
		if l.basing = nil; o != nil {
			l.base, l.cost, l.doubtful = o, 0, false
			if l.head == nil {
				l.head, l.listed = o, o.index
			}
			l.advanced(stop{})
		}
	default:
	}
	if l.pruning != nil && l.basing == nil {
		select {
		case <-l.pruning:
			// Reading the archive again shows if somebody has deleted objects.
			l.pruning, l.claim = nil, nil
			if l.failed(pruneTask) { // an error counts as lasting only if it repeats within minutes
				l.pruneAt = time.Now().Add(min(time.Until(l.pruneAt), pruneRetry))
			}
		default:
		}
	}
}

// advanced publishes the new end of the archive. m is the state there, or zero if that is not known.
func (l *leader) advanced(m stop) {
	if l.head != nil {
		l.hold.from(l.head.index)
	}
	l.update(func(s *archive.Status) {
		s.Timeline, s.Newest, s.Base = l.claim.Timeline, l.head.point(), l.base.point()
		if !m.at.IsZero() {
			l.done = m
		} else if l.head == nil {
			l.done = stop{at: l.done.at}
		}
	})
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
	own, tip := all.of(dirHashes), newContents("")
	if own == nil {
		own = &claim{Timeline: digest("timeline", dirHashes, l.term), Origin: l.origin}
	} else if tip, err = readTip(ctx, l.bucket, own.Timeline); err != nil {
		return err
	}
	if l.key == noKey && !l.cfg.Archive.Unencrypted {
		if err := checkPlain(ctx, l.bucket, all, tip, own.Origin); err != nil {
			return err
		}
	}
	l.head, l.base, l.cost = nil, last(tip.usableBases()), 0
	if tip.furthest() == nil {
		l.conflict = ""
		if len(all.list) > 0 && own.name == "" && own.Origin.Timeline == "" {
			l.cfg.Logger.Warn("the archive contains another cluster; a restore will have to name the timeline", "timeline", own.Timeline)
		}
		return l.putClaim(ctx, *own, dirHashes)
	}
	if err := l.checkContinues(ctx, tip.furthest()); err != nil {
		return err
	}
	if stretches := tip.stretches(); tip.missing(stretches) != "" {
		l.cfg.Logger.Warn("the archive has lost an object; adding a new base", "problem", tip.missing(stretches))
	} else {
		l.head = last(stretches).end()
		l.listed = l.head.index
		for _, o := range last(stretches).chunks {
			l.cost += max(o.size, l.limits.leastCost)
		}
	}
	l.claim = own
	l.advanced(stop{})
	return nil
}

// putClaim claims a timeline, and confirms that this member was still the leader afterwards. So every later
// leader finds this claim, and none of a higher term names another timeline.
func (l *leader) putClaim(ctx context.Context, c claim, dirHashes []string) error {
	c.Term, c.DirHashes, c.Origin = l.term, dirHashes, cmp.Or(c.Origin, l.origin) // only members that were restored know the origin
	c.Retention = l.cfg.Archive.Retention
	if err := c.put(ctx, l.bucket); err != nil {
		return err
	}
	if err := l.cfg.Node.Barrier(ctx, ctx); err != nil {
		return err
	}
	if !l.cfg.Node.Leads(l.term) {
		return kv.ErrNoLeader
	}
	l.claim = &c
	l.advanced(stop{})
	return nil
}

// checkContinues returns an error if o is not from this member's log.
func (l *leader) checkContinues(ctx context.Context, o *object) error {
	if err := l.cfg.Node.Barrier(ctx, ctx); err != nil { // o may be from a later leader
		return err
	}
	var entry raft.Log
	if o.index > l.cfg.State.State().Index || l.cfg.Log.GetLog(o.index, &entry) == nil && sealOf(&entry) != o.seal || o.timeline == l.conflict {
		l.conflict = o.timeline
		return fmt.Errorf("this cluster's log does not continue %s, so its disks were copied or set back; use another archive, or remove that timeline from this one", o.name)
	}
	//lint:ignore SA1019 replkv itself may use it
	if sum, err := l.cfg.State.ChainAt(o.index); err == nil && chainOf(sum[:]) != o.chain {
		l.doubtful = true
	}
	return nil
}

// uploadChunk uploads the entries after the head, if they have changed anything. more is true if some are left.
func (l *leader) uploadChunk(ctx context.Context) (more bool, err error) {
	newest, m := l.stops.newest(), l.stops.after(l.head.index)
	more = m.state.Index < newest.state.Index
	l.mu.Lock()
	unchanged := l.done.hasChangesOf(newest) && l.head.revision == newest.state.Revision
	l.mu.Unlock()
	if !more && (unchanged || m.state.Index <= l.head.index) {
		l.advanced(m)
		return false, nil
	}
	o, err := describeChunk(l.head, m.state, l.key, l.cfg.Log)
	if err == nil {
		err = l.bucket.put(ctx, o.name, o.size, func(w io.Writer) error {
			return l.bucket.encrypt(w, func(w io.Writer) error { return writeChunk(w, o, l.head.seal, l.cfg.Log) })
		})
	}
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		l.cfg.Logger.Warn("the log no longer has the entries that the archive needs; it gets a gap and a new base", "after", l.head.point())
		l.update(func(s *archive.Status) { s.Gaps++ })
		l.head = nil
		return false, nil
	case err != nil:
		return false, err
	}
	l.head, l.cost = o, l.cost+max(o.size, l.limits.leastCost)
	l.advanced(m)
	return more, nil
}
