package timeline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Restore creates the directory for a member of a new cluster from an archive. If an object turns out to be
// unusable, it looks for another way to the same point.
func Restore(ctx context.Context, cfg datadir.Config, src archive.Source) (archive.Restored, error) {
	r := &restore{src: src, into: cfg.Rebuild, warn: warnTo(cfg.Logger)}
	err := r.run(ctx)
	return r.reached, err
}

// RestoreOwn is like Restore, for a member with RestoreEmpty. It may add a base to the archive.
func RestoreOwn(ctx context.Context, cfg datadir.Config, own archive.Config) (archive.Restored, error) {
	r := &restore{src: catalog.SourceOf(own), into: cfg.Rebuild, warn: warnTo(cfg.Logger), own: true}
	err := r.run(ctx)
	return r.reached, err
}

// Verify is like Restore, but also fails if it has had to avoid an object, or to use a base that is in doubt.
func Verify(ctx context.Context, cfg datadir.Config, src archive.Source) (archive.Restored, error) {
	var flaw error
	r := &restore{src: src, into: cfg.Rebuild, warn: func(err error) { flaw = cmp.Or(flaw, err) }}
	switch err := r.run(ctx); {
	case err != nil || flaw == nil:
		return r.reached, err
	case errors.Is(flaw, catalog.ErrDoubted):
		return r.reached, fmt.Errorf("%w: %v can be restored, but %v", kv.ErrCorrupt, r.reached.Point, flaw)
	}
	return r.reached, fmt.Errorf("%w: %v can be restored, but only by avoiding %v", kv.ErrCorrupt, r.reached.Point, flaw)
}

// IsEmpty reports whether an error of Restore means that the archive was listed, and that no cluster has used it.
func IsEmpty(err error) bool { return errors.Is(err, catalog.ErrNoData) }

func warnTo(log *slog.Logger) func(error) {
	return func(err error) { log.Warn("the restore has met a problem in the archive", "error", err) }
}

// restore is one restore.
type restore struct {
	src  archive.Source
	into func(datadir.Build) error // the place that it fills
	warn func(error)
	own  bool // a cluster restores itself, and may add a base

	bucket *bucket
	// These are the results.
	reached archive.Restored
	origin  catalog.Origin
	reach   datadir.Reach
}

// run tries plans until one works. It lists old chunks, and reads the claims of settled timelines, only if it finds no plan without them.
func (r *restore) run(ctx context.Context) error {
	r.bucket = &bucket{inner: r.src.Bucket, cipher: r.src.Cipher}
	in := &reader{bucket: r.bucket}
	d, flaws := everything, newFlaws()
	if catalog.WantsNewest(r.src) {
		d = newestOnly
	}
	c, err := in.catalog(ctx, d)
	for err == nil {
		var p *catalog.Plan
		if p, err = r.choose(ctx, c, flaws); d == newestOnly && p.Doubted() {
			err = archive.ErrNoPoint // the way from the base before it has not been listed
		} else if p != nil {
			err = r.follow(ctx, c, p, flaws.first == nil && !p.Doubted())
		}
		unusable, ok := errors.AsType[*unusableError](err)
		switch {
		case errors.Is(err, archive.ErrNoPoint) && d == everything && flaws.acquitBases():
			err = nil
		case ok && !errors.Is(err, archive.ErrNoPoint):
			flaws.add(unusable, p, r.warn)
			err = nil
			if errors.Is(unusable, errNoKey) {
				r.dropUndecryptable(ctx, c, flaws)
			}
		case d == newestOnly && (errors.Is(err, archive.ErrNoPoint) || errors.Is(err, archive.ErrFork)):
			d = everything
			c, err = in.catalog(ctx, d)
		default:
			return err
		}
	}
	return err
}

// choose returns a plan that avoids the flaws.
func (r *restore) choose(ctx context.Context, c *catalog.Catalog, f *flaws) (*catalog.Plan, error) {
	c.Avoid(f.names())
	tip, err := c.Branch(r.src)
	if err != nil {
		return nil, err
	}
	p, err := catalog.PlanFor(c.Lineage(tip), r.src, r.bucket.entries(ctx))
	if err == nil && p == nil {
		err = catalog.NoPoint(c.Lineage(tip), r.src, f.first)
	}
	if err == nil && f.first == nil && catalog.WantsNewest(r.src) && p.Doubted() { // the base before it is more likely to be right
		c.Avoid(map[string]bool{p.Root().Base.Name: true})
		if older := catalog.PlanNewest(tip); older != nil && !older.ReplacedBy(p.Root().Base) {
			p = older
		}
	}
	return p, err
}

// usualGarbage asks store.Store.Reclaim for no more than a running store does by itself.
const usualGarbage = 2

// mostBases limits how often a restore replays the log to find out whether a base or a chunk is wrong. It covers a week.
const mostBases = 8

// flaws are the objects that a restore avoids.
type flaws struct {
	first    error
	unusable map[string]bool
	// The chunk suspect has had another hash chain after each of these bases.
	suspect *catalog.Object
	bases   map[string]bool
}

func newFlaws() *flaws { return &flaws{unusable: map[string]bool{}, bases: map[string]bool{}} }

func (f *flaws) names() map[string]bool {
	names := maps.Clone(f.unusable)
	maps.Copy(names, f.bases)
	return names
}

// add records why the plan p has failed. If a hash chain does not match, the base is the first suspect, because a wrong
// value in it shows only when an entry uses it. p may be nil.
func (f *flaws) add(e *unusableError, p *catalog.Plan, warn func(error)) {
	if f.first = cmp.Or(f.first, error(e)); p == nil || !errors.Is(e, errOtherChain) {
		f.unusable[e.object.Name] = true
		warn(e)
		return
	}
	base := p.Root().Base
	if f.suspect, f.bases[base.Name] = cmp.Or(f.suspect, e.object), true; len(f.bases) == mostBases {
		f.acquitBases()
	}
	warn(fmt.Errorf("%s or %w", base.Name, e))
}

// acquitBases blames the suspect once no base is left to try. It returns false if there is none.
func (f *flaws) acquitBases() bool {
	if f.suspect == nil {
		return false
	}
	f.unusable[f.suspect.Name], f.suspect = true, nil
	clear(f.bases)
	return true
}

// dropUndecryptable marks the newest bases as unusable until the cipher has a key for one, so that no
// error offers points that need another key.
func (r *restore) dropUndecryptable(ctx context.Context, c *catalog.Catalog, f *flaws) {
	tip, _ := c.Branch(r.src)
	for _, t := range c.Lineage(tip) {
		for _, o := range slices.Backward(t.UsableBases()) {
			if !errors.Is(r.bucket.read(r.bucket.open(ctx, o), func(io.Reader) error { return nil }), errNoKey) {
				return
			}
			f.unusable[o.Name] = true
		}
	}
}

// follow fills the target by one plan. Unless that is sound, the restored cluster gets no joint: its own plan would lead
// through the objects that this one has avoided.
func (r *restore) follow(ctx context.Context, c *catalog.Catalog, p *catalog.Plan, sound bool) error {
	return r.into(func(dir string, o store.Options) (datadir.Rebuilt, error) {
		out, end, err := replayPlan(ctx, p, r.bucket, dir, o)
		if err != nil {
			return out, err
		}
		st := out.State.State()
		if own := c.Claims.Newest[p.Timeline.Name]; p.Parent != nil && own != nil {
			copy(out.Source.Cluster[:], own.Cluster)
		}
		r.reached = archive.Restored{Timeline: p.Timeline.Name, Cluster: out.Source.Cluster, ClockJumps: p.Timeline.ClockJumps(),
			Point: archive.Point{Revision: st.Revision, Time: end.at.Time()}}
		r.origin, r.reach = catalog.Origin{Timeline: p.Timeline.Name, Point: r.reached.Point, Self: r.own}, c.Reach(time.Now())
		if st.Format() >= command.Format4 && sound {
			r.origin.Joint = end.applied
		}
		if catalog.WantsNewest(r.src) {
			if r.src.Continuations {
				r.origin.Line = r.src.Timeline
			}
			if p.Doubted() {
				r.warn(catalog.ErrDoubted)
			}
		}
		if r.own && len(p.Legs()) >= catalog.BaseJoints { // short lives collect no garbage, and each founding adds files to the next base
			brief, cancel := context.WithTimeout(ctx, tidyPatience)
			defer cancel()
			out.State.Reclaim(brief, usualGarbage) // a failure that matters stops the state
		}
		if r.own && sound && len(p.Legs()) > catalog.MostJoints {
			if err := r.bucket.putRestored(ctx, p.End(), out.State, out.Source.Cluster); err != nil {
				r.warn(fmt.Errorf("add a base: %w", err))
			}
		}
		from := r.origin
		out.Reach, out.Origin = r.reach, func(founding []byte) ([]byte, error) { return json.Marshal(restored{from, founding}) }
		return out, nil
	})
}
