package timeline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// Restore creates the directory for a member of a new cluster from an archive. If an object turns out to be
// unusable, it looks for another way to the same point.
func Restore(ctx context.Context, cfg datadir.Config, src archive.Source) (archive.Restored, error) {
	return restore(ctx, src, warnOfUnusable(cfg.Logger), cfg.Rebuild)
}

func warnOfUnusable(log *slog.Logger) func(*unusableError) {
	return func(e *unusableError) { log.Warn("an object of the archive is unusable", "error", e) }
}

// Verify is like Restore, but also fails if it has had to avoid an object.
func Verify(ctx context.Context, cfg datadir.Config, src archive.Source) (archive.Restored, error) {
	var avoided *unusableError
	reached, err := restore(ctx, src, func(e *unusableError) { avoided = cmp.Or(avoided, e) }, cfg.Rebuild)
	if err == nil && avoided != nil {
		err = fmt.Errorf("%w: %v can be restored, but only by avoiding %v", kv.ErrCorrupt, reached.Point, avoided)
	}
	return reached, err
}

// target is the place that a restore fills.
type target func(datadir.Build) error

func restore(ctx context.Context, src archive.Source, avoid func(*unusableError), into target) (archive.Restored, error) {
	b := &bucket{inner: src.Bucket, cipher: src.Cipher}
	c, err := readCatalog(ctx, b)
	if err != nil {
		return archive.Restored{}, err
	}
	tip, err := c.branch(src)
	if err != nil {
		return archive.Restored{}, err
	}
	lineage := c.lineage(tip)
	var first *unusableError
	for {
		var reached archive.Restored
		p, err := planFor(ctx, b, lineage, src)
		if err == nil && p == nil {
			return reached, noPoint(lineage, src, first)
		}
		if err == nil {
			reached, err = p.restore(ctx, b, src, c.reach(time.Now()), into)
		}
		unusable, ok := errors.AsType[*unusableError](err)
		if !ok {
			return reached, err
		}
		avoid(unusable)
		c.find(unusable.object.timeline).unusable[unusable.object] = true
		if errors.Is(unusable, errNoKey) {
			dropUndecryptable(ctx, b, lineage)
		}
		first = cmp.Or(first, unusable)
	}
}

// IsEmpty reports whether an error of Restore means that the archive was listed and has no data.
func IsEmpty(err error) bool { return errors.Is(err, errNoData) }

// dropUndecryptable marks the newest bases as unusable until the cipher has a key for one, so that no
// error offers points that need another key.
func dropUndecryptable(ctx context.Context, b *bucket, lineage []ancestor) {
	for _, t := range lineage {
		for o := last(t.usableBases()); o != nil; o = last(t.usableBases()) {
			if !errors.Is(b.read(b.open(ctx, o), func(io.Reader) error { return nil }), errNoKey) {
				return
			}
			t.unusable[o] = true
		}
	}
}

// originOf returns the origin of a cluster that is restored from src.
func originOf(reached archive.Restored, src archive.Source) origin {
	o := origin{Timeline: reached.Timeline, Point: reached.Point}
	if src.Continuations && src.Revision == 0 && src.Time.IsZero() {
		o.Line = src.Timeline
	}
	return o
}

func (p *plan) restore(ctx context.Context, b *bucket, src archive.Source, reach datadir.Reach, into target) (reached archive.Restored, err error) {
	err = into(func(dir string, o store.Options) (out datadir.Rebuilt, err error) {
		err = b.read(b.open(ctx, p.base), func(r io.Reader) error {
			if out.State, out.Source, err = store.Restore(dir, o, r); err == nil && !p.base.ends(out.Source.State) {
				return fmt.Errorf("%w: it contains another state than its name says: revision %d", kv.ErrCorrupt, out.Source.State.Revision)
			}
			return err
		})
		if err != nil {
			return out, err
		}
		r := &replay{plan: p, state: out.State, entries: datadir.NewReplay(out.State, p.revision), index: p.base.index, seal: p.base.seal, at: p.base.at, ends: map[uint64][]*object{}}
		for _, end := range p.timeline.objects() {
			r.ends[end.index] = append(r.ends[end.index], end)
		}
		for in := range b.openAhead(ctx, p.chunks) {
			if c := in.object; c.index > p.index || p.revision != 0 && c.revision >= p.revision {
				err = r.try(ctx, b, c, o.FS.PathJoin(dir, "trial"), o)
			}
			if err != nil {
				in.download.close()
				return out, err
			}
			if err := r.chunk(ctx, b, in); err != nil {
				return out, err
			}
		}
		reached = archive.Restored{Timeline: p.timeline.name, Cluster: out.Source.Cluster, ClockJumps: p.timeline.clockJumps(),
			Point: archive.Point{Revision: out.State.State().Revision, Time: r.at.time()}}
		out.Reach = reach
		out.Origin, err = json.Marshal(originOf(reached, src))
		return out, err
	})
	return reached, err
}

// replay applies the chunks of a plan.
type replay struct {
	plan    *plan
	state   *store.Store
	entries *datadir.Replay
	// index is the end of the latest object, and seal identifies that entry.
	index, seal uint64
	at          unixNanos // of the newest entry that has been applied
	// ends has all objects of the timeline by their last entries, even those that the plan does not need.
	ends map[uint64][]*object
}

// try applies a whole chunk to a copy of the state in dir, because the hash chain is known only at the chunk's end.
func (r *replay) try(ctx context.Context, b *bucket, o *object, dir string, opts store.Options) (err error) {
	defer func() { err = errors.Join(err, opts.FS.RemoveAll(dir)) }()
	//lint:ignore SA1019 replkv itself may use it
	if err := r.state.CopyTo(dir); err != nil {
		return err
	}
	trial := *r
	if trial.state, err = store.Open(dir, opts); err != nil {
		return err
	}
	trial.plan, trial.entries = &plan{index: o.index}, datadir.NewReplay(trial.state, 0)
	return errors.Join(trial.chunk(ctx, b, b.open(ctx, o)), trial.state.Close())
}

// checkWriter returns an error if an object of another log ends where the entry l of o is. The two writers have then
// stopped before either has noticed the other.
func (r *replay) checkWriter(o *object, l *raft.Log) error {
	for _, other := range r.ends[l.Index] {
		if other.seal != sealOf(l) {
			return fmt.Errorf("%w: %s and %s are from two copies of one cluster; move the objects of the wrong one out of the archive", archive.ErrFork, o.name, other.name)
		}
	}
	return nil
}

var errForeign = fmt.Errorf("%w: it does not continue the log before it, so another cluster has written it", kv.ErrCorrupt)

// chunk reads all of a chunk, even if the plan needs only a part.
func (r *replay) chunk(ctx context.Context, b *bucket, in *opened) error {
	o, p := in.object, r.plan
	// To find the time of a revision, the entries of the last chunk are applied one by one.
	stepwise := p.revision != 0 && o.revision >= p.revision
	begin := func(c *chunkReader) error {
		switch {
		case o.first > r.index+1:
			return fmt.Errorf("%w: the log entries %d to %d before it are missing", kv.ErrCorrupt, r.index+1, o.first-1)
		case o.first == r.index+1 && c.previous != r.seal:
			return errForeign
		}
		return nil
	}
	err := b.readEntries(in, begin, func(l *raft.Log) error {
		switch {
		case l.Index == r.index && sealOf(l) != r.seal:
			return errForeign
		case l.Index == o.index && sealOf(l) != o.seal:
			return fmt.Errorf("%w: it ends with another entry than its name says", kv.ErrCorrupt)
		}
		if err := r.checkWriter(o, l); err != nil || l.Index <= r.index || l.Index > p.index || stepwise && r.state.State().Revision >= p.revision {
			return err
		}
		r.at = timeOf(l)
		if err := r.entries.Add(ctx, l); err != nil || !stepwise {
			return err
		}
		return r.entries.Flush(ctx)
	})
	if err == nil {
		err = r.entries.Flush(ctx)
	}
	if err != nil {
		return err
	}
	st := r.state.State()
	if stepwise && st.Revision != p.revision || !stepwise && o.index <= p.index && !o.ends(st) {
		return &unusableError{o, fmt.Errorf("%w: its entries lead to revision %d and another hash chain than on the member that wrote it", kv.ErrCorrupt, st.Revision)}
	}
	r.index, r.seal = o.index, o.seal
	return nil
}
