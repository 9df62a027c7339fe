package archiver

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// This file carries out a restore plan: it loads the base backup, and applies the log entries of
// the chunks.

// replayPlan builds the state that the plan p leads to, in the directory dir. The caller closes
// out.State, also after an error. meter may be nil.
func replayPlan(ctx context.Context, p *catalog.Plan, b *bucket, meter *store.TransferMeter, dir string, o store.Options) (out datadir.Rebuilt, r *replay, err error) {
	stages, objects := p.Stages(), p.Objects()
	base := objects[0]
	start := store.TransferReport{From: store.FromArchive}
	for _, object := range objects {
		start.TotalBytes += object.Size
	}
	transfer := meter.Begin(start)
	defer transfer.End()
	baseReader := b.open(ctx, base)
	baseReader.transfer = transfer
	err = b.read(baseReader, func(r io.Reader) error {
		if out.State, out.Source, err = store.Restore(dir, o, r); err == nil && !base.MatchesState(out.Source.State) {
			return fmt.Errorf("%w: it contains another state than its name says: revision %d", kv.ErrCorrupt, out.Source.State.Revision)
		}
		return err
	})
	if err != nil {
		return out, nil, err
	}
	r = &replay{state: out.State, applied: catalog.BranchPoint{Index: base.Index, Fingerprint: base.Fingerprint}, at: base.At}
	r.beginStage(stages[0])
	for in := range b.openWithPrefetch(ctx, objects[1:]) {
		in.transfer = transfer
		c := in.object
		for c.Timeline != r.plan.Timeline.Name {
			stages = stages[1:]
			r.beginStage(stages[0])
		}
		if r.plan == p && (c.Index > p.Index || (p.Revision != 0 && c.Revision >= p.Revision)) {
			if err := r.verifyOnCopy(ctx, b, c, o.FS.PathJoin(dir, "trial"), o); err != nil {
				in.download.close()
				return out, nil, err
			}
		}
		if err := r.applyChunk(ctx, b, in); err != nil {
			return out, nil, err
		}
	}
	return out, r, nil
}

// replay applies the chunks of a restore plan to a state.
type replay struct {
	plan    *catalog.Plan // the part of the plan in the timeline that is being replayed
	state   *store.Store
	entries *datadir.Replay
	// index and fingerprint identify the last log entry of the object that was read last.
	index, fingerprint uint64
	// applied is the newest log entry that has been applied, and at is its timestamp.
	applied catalog.BranchPoint
	at      catalog.UnixNanos
	// objectsByIndex has all objects of the timeline by the index of their last entry, even those
	// that the plan does not need.
	objectsByIndex map[uint64][]*catalog.Object
}

// beginStage switches to the part of the plan in the next timeline. Its first chunk must follow the
// newest entry that has been applied.
func (r *replay) beginStage(stage *catalog.Plan) {
	r.plan = stage
	r.entries = datadir.NewReplay(r.state, stage.Revision)
	r.objectsByIndex = map[uint64][]*catalog.Object{}
	r.index, r.fingerprint = r.applied.Index, r.applied.Fingerprint
	for _, end := range stage.Timeline.Objects() {
		r.objectsByIndex[end.Index] = append(r.objectsByIndex[end.Index], end)
	}
}

// verifyOnCopy checks a chunk of which the restore needs only a part. It applies the whole chunk to
// a copy of the state in dir, because the expected running hash is known only for the chunk's end.
func (r *replay) verifyOnCopy(ctx context.Context, b *bucket, o *catalog.Object, dir string, opts store.Options) (err error) {
	defer func() { err = errors.Join(err, opts.FS.RemoveAll(dir)) }()
	if err := r.state.CopyTo(dir); err != nil {
		return err
	}
	trial := *r
	if trial.state, err = store.Open(dir, opts); err != nil {
		return err
	}
	trial.plan, trial.entries = &catalog.Plan{Index: o.Index}, datadir.NewReplay(trial.state, 0)
	return errors.Join(trial.applyChunk(ctx, b, b.open(ctx, o)), trial.state.Close())
}

// checkSingleWriter returns an error if another object ends at the index of the entry l from the
// chunk o, but with a different entry. Two copies of a cluster have then written to this timeline,
// and stopped before either noticed the other.
func (r *replay) checkSingleWriter(o *catalog.Object, l *raft.Log) error {
	for _, other := range r.objectsByIndex[l.Index] {
		if other.Fingerprint != catalog.Fingerprint(l) {
			return fmt.Errorf("%w: %s and %s are from two copies of one cluster; move the objects of the wrong one out of the archive", archive.ErrFork, o.Name, other.Name)
		}
	}
	return nil
}

var errOtherLog = fmt.Errorf("%w: it does not continue the log before it, so another cluster has written it", kv.ErrCorrupt)

// errChainMismatch means that a replay has led to another running hash than the chunk's name
// records. Either the chunk or the base backup is wrong.
var errChainMismatch = errors.New("another hash chain than on the member that wrote it")

// applyChunk applies the entries of a chunk that the plan needs. It reads and verifies the whole
// chunk in any case.
func (r *replay) applyChunk(ctx context.Context, b *bucket, in *objectReader) error {
	o, p := in.object, r.plan
	// To find the timestamp of the requested revision, the entries of the last chunk are applied
	// one by one.
	stepwise := p.Revision != 0 && o.Revision >= p.Revision
	begin := func(c *chunkReader) error {
		switch {
		case o.FirstIndex > r.index+1:
			return fmt.Errorf("%w: the log entries %d to %d before it are missing", kv.ErrCorrupt, r.index+1, o.FirstIndex-1)
		case o.FirstIndex == r.index+1 && c.previousFingerprint != r.fingerprint:
			return errOtherLog
		}
		return nil
	}
	var newest *raft.Log
	err := b.readEntries(in, begin, func(l *raft.Log) error {
		switch {
		case l.Index == r.index && catalog.Fingerprint(l) != r.fingerprint:
			return errOtherLog
		case l.Index == o.Index && catalog.Fingerprint(l) != o.Fingerprint:
			return fmt.Errorf("%w: it ends with another entry than its name says", kv.ErrCorrupt)
		}
		if err := r.checkSingleWriter(o, l); err != nil || l.Index <= r.index || l.Index > p.Index || (stepwise && r.state.State().Revision >= p.Revision) {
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
		r.applied, r.at = catalog.BranchPoint{Index: newest.Index, Fingerprint: catalog.Fingerprint(newest), PartlyApplied: stepwise}, catalog.TimeOf(newest)
	}
	st := r.state.State()
	if (stepwise && st.Revision != p.Revision) || (!stepwise && o.Index <= p.Index && !o.MatchesState(st)) {
		return &unusableError{o, fmt.Errorf("%w: its entries lead to revision %d and %w", kv.ErrCorrupt, st.Revision, errChainMismatch)}
	}
	r.index, r.fingerprint = o.Index, o.Fingerprint
	return nil
}
