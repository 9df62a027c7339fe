package timeline

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file carries out a plan.

// replayPlan creates the state at the end of the plan in dir. The caller closes out.State, also after an error.
func replayPlan(ctx context.Context, p *catalog.Plan, b *bucket, dir string, o store.Options) (out datadir.Rebuilt, r *replay, err error) {
	legs, objects := p.Legs(), p.Objects()
	base := objects[0]
	err = b.read(b.open(ctx, base), func(r io.Reader) error {
		if out.State, out.Source, err = store.Restore(dir, o, r); err == nil && !base.Ends(out.Source.State) {
			return fmt.Errorf("%w: it contains another state than its name says: revision %d", kv.ErrCorrupt, out.Source.State.Revision)
		}
		return err
	})
	if err != nil {
		return out, nil, err
	}
	r = &replay{state: out.State, applied: catalog.Joint{Index: base.Index, Seal: base.Seal}, at: base.At}
	r.enter(legs[0])
	for in := range b.openAhead(ctx, objects[1:]) {
		c := in.object
		for c.Timeline != r.plan.Timeline.Name {
			legs = legs[1:]
			r.enter(legs[0])
		}
		if r.plan == p && (c.Index > p.Index || p.Revision != 0 && c.Revision >= p.Revision) {
			if err := r.try(ctx, b, c, o.FS.PathJoin(dir, "trial"), o); err != nil {
				in.download.close()
				return out, nil, err
			}
		}
		if err := r.chunk(ctx, b, in); err != nil {
			return out, nil, err
		}
	}
	return out, r, nil
}

// replay applies the chunks of a plan.
type replay struct {
	plan    *catalog.Plan // the present leg
	state   *store.Store
	entries *datadir.Replay
	// index is the end of the latest object, and seal identifies that entry.
	index, seal uint64
	// applied is the newest entry that has been applied, and at is its time.
	applied catalog.Joint
	at      catalog.UnixNanos
	// ends has all objects of the timeline by their last entries, even those that the plan does not need.
	ends map[uint64][]*catalog.Object
}

// enter begins a leg. Its first chunk must follow the newest entry that has been applied.
func (r *replay) enter(leg *catalog.Plan) {
	r.plan, r.entries, r.ends = leg, datadir.NewReplay(r.state, leg.Revision), map[uint64][]*catalog.Object{}
	r.index, r.seal = r.applied.Index, r.applied.Seal
	for _, end := range leg.Timeline.Objects() {
		r.ends[end.Index] = append(r.ends[end.Index], end)
	}
}

// try applies a whole chunk to a copy of the state in dir, because the hash chain is known only at the chunk's end.
func (r *replay) try(ctx context.Context, b *bucket, o *catalog.Object, dir string, opts store.Options) (err error) {
	defer func() { err = errors.Join(err, opts.FS.RemoveAll(dir)) }()
	//lint:ignore SA1019 replkv itself may use it
	if err := r.state.CopyTo(dir); err != nil {
		return err
	}
	trial := *r
	if trial.state, err = store.Open(dir, opts); err != nil {
		return err
	}
	trial.plan, trial.entries = &catalog.Plan{Index: o.Index}, datadir.NewReplay(trial.state, 0)
	return errors.Join(trial.chunk(ctx, b, b.open(ctx, o)), trial.state.Close())
}

// checkWriter returns an error if an object of another log ends where the entry l of o is. The two writers have then
// stopped before either has noticed the other.
func (r *replay) checkWriter(o *catalog.Object, l *raft.Log) error {
	for _, other := range r.ends[l.Index] {
		if other.Seal != catalog.SealOf(l) {
			return fmt.Errorf("%w: %s and %s are from two copies of one cluster; move the objects of the wrong one out of the archive", archive.ErrFork, o.Name, other.Name)
		}
	}
	return nil
}

var errForeign = fmt.Errorf("%w: it does not continue the log before it, so another cluster has written it", kv.ErrCorrupt)

// errOtherChain does not tell whether the chunk is wrong, or the base.
var errOtherChain = errors.New("another hash chain than on the member that wrote it")

// chunk reads all of a chunk, even if the plan needs only a part.
func (r *replay) chunk(ctx context.Context, b *bucket, in *opened) error {
	o, p := in.object, r.plan
	// To find the time of a revision, the entries of the last chunk are applied one by one.
	stepwise := p.Revision != 0 && o.Revision >= p.Revision
	begin := func(c *chunkReader) error {
		switch {
		case o.First > r.index+1:
			return fmt.Errorf("%w: the log entries %d to %d before it are missing", kv.ErrCorrupt, r.index+1, o.First-1)
		case o.First == r.index+1 && c.previous != r.seal:
			return errForeign
		}
		return nil
	}
	var newest *raft.Log
	err := b.readEntries(in, begin, func(l *raft.Log) error {
		switch {
		case l.Index == r.index && catalog.SealOf(l) != r.seal:
			return errForeign
		case l.Index == o.Index && catalog.SealOf(l) != o.Seal:
			return fmt.Errorf("%w: it ends with another entry than its name says", kv.ErrCorrupt)
		}
		if err := r.checkWriter(o, l); err != nil || l.Index <= r.index || l.Index > p.Index || stepwise && r.state.State().Revision >= p.Revision {
			return err
		}
		newest = l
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
	if newest != nil {
		r.applied, r.at = catalog.Joint{Index: newest.Index, Seal: catalog.SealOf(newest), Cut: stepwise}, catalog.TimeOf(newest)
	}
	st := r.state.State()
	if stepwise && st.Revision != p.Revision || !stepwise && o.Index <= p.Index && !o.Ends(st) {
		return &unusableError{o, fmt.Errorf("%w: its entries lead to revision %d and %w", kv.ErrCorrupt, st.Revision, errOtherChain)}
	}
	r.index, r.seal = o.Index, o.Seal
	return nil
}
