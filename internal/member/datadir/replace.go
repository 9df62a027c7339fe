package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// freshCacheBytes is the cache of a state that is being prepared beside the live one.
const freshCacheBytes = 32 << 20

// Receive opens the state in a peer's stream beside the live one. The caller must then call Replace
// or Discard. There can be only one such state at a time.
func (d *Dir) Receive(r io.Reader) (*store.Store, error) {
	c := d.cfg
	if err := c.FS.RemoveAll(c.path(freshName)); err != nil {
		return nil, err
	}
	in, err := d.State.Receive(r)
	d.intake.unfitted.Store(disk.Full(err))
	if err != nil {
		return nil, err
	}
	if in.Cluster != d.Identity.Cluster() {
		return nil, errors.Join(fmt.Errorf("%w: the state is from another cluster", kv.ErrWrongCluster), in.Discard())
	}
	fresh, err := in.Open(c.path(freshName), c.freshOptions())
	if err != nil {
		return nil, errors.Join(err, in.Discard(), c.FS.RemoveAll(c.path(freshName)))
	}
	d.intake.fetched.Store(true)
	return fresh, nil
}

func (c *Config) freshOptions() store.Options {
	return c.limited(store.Options{FS: c.FS, Logger: c.Logger, CacheBytes: min(c.State.CacheBytes, freshCacheBytes),
		MemTableBytes: min(c.State.MemTableBytes, freshCacheBytes/4), SmallPieces: c.State.SmallPieces})
}

// Discard closes the result of Receive or Prepare and deletes what is left of it. It may follow
// Replace.
func (d *Dir) Discard(fresh *store.Store) error {
	d.intake.fetched.Store(false)
	return errors.Join(fresh.Close(), d.cfg.FS.RemoveAll(d.cfg.path(freshName)))
}

// Replay applies the entries up to last, which must be committed, to the result of Receive. Like
// all reads of the log, it ends the goroutine if the log has failed.
func (d *Dir) Replay(ctx context.Context, fresh *store.Store, last uint64) error {
	return replay(ctx, d.Log, fresh, last)
}

// Replace calls swap, which must replace the state with a copy of that of the member source, or of
// an unknown one if source is "". config is the copy's raft configuration, because the old state's
// may be outdated. Replace keeps the old state if that may be needed. Calls must not overlap.
func (d *Dir) Replace(source string, config []byte, swap func() error) (err error) {
	c := d.cfg
	grade, _ := d.Grade()
	before, sources := d.provenance.Load(), []string{source}
	table, _ := DecodeConfiguration(config) // an invalid one has no members, so more is kept
	if source == "" {
		sources = d.memberIDs()
		for _, m := range Members(table) {
			sources = append(sources, m.ID)
		}
	}
	if o := d.expected.Load(); o != nil && (o.from == source || source == "") {
		sources = append(sources, o.sources...)
	}
	var prepared []string
	others := slices.DeleteFunc(Members(table), func(m kv.Member) bool { return m.Nonvoter || m.ID == c.ID })
	disputed := before.Disputed && d.State.State().Index > 0 // a new member may hear of a dispute before it has a state
	old := condition.Replaced{Grade: grade, Disputed: disputed, Copy: source != "" && source == before.copyOf, Others: len(others)}
	switch old.Keeping() {
	case condition.KeepForOperator:
		prepared, err = d.prepareKeeping(keptPrefix)
	case condition.KeepUntilCompared:
		prepared, err = d.prepareKeeping(damagedStatePrefix)
	}
	if len(prepared) > 0 && grade != condition.Outvoted {
		_, _ = d.State.Flush() // a damaged state may not manage that; the store flushes one that it refuses
	}
	if err == nil { // after a crash, the state is either the old one or the copy
		err = d.changeProvenance(func(p *provenance) { p.addSources(c.ID, sources) })
	}
	if err == nil && before.Disputed && grade != condition.Outvoted {
		err = d.noteDivergence()
	}
	index := d.State.State().Index
	if err == nil {
		err = swap()
	}
	if err != nil {
		if d.State.Err() == nil && d.State.State().Index == index { // otherwise Open finds out which engine is live
			for _, dir := range prepared {
				err = errors.Join(err, c.FS.RemoveAll(dir))
			}
		}
		return err
	}
	d.RecordSummary()
	d.outvoted.Store(false)
	unrecorded := d.changeProvenance(func(p *provenance) {
		p.Sources = nil
		p.Majority = nil
		p.copyOf = source
		p.Copied = cmp.Or(p.Copied, time.Now().UnixMilli())
		p.addSources(c.ID, sources)
	})
	if grade == condition.Outvoted {
		unrecorded = errors.Join(unrecorded, c.FS.RemoveAll(c.path(divergedNowName)), disk.SyncDir(c.FS, c.Dir))
	}
	if unrecorded != nil {
		c.Logger.Warn("could not record that the state was replaced; the next start may replace it again", "error", unrecorded)
	}
	return nil
}

// differed returns errOutvoted if the state in a member's directory has been outvoted.
func (c *Config) differed(dir string) error {
	_, err := c.FS.Stat(c.FS.PathJoin(dir, divergedNowName))
	switch {
	case err == nil:
		return errOutvoted
	case errors.Is(err, iofs.ErrNotExist):
		return nil
	}
	return err
}

// resumeRepair continues where the last start has left a repair.
func (d *Dir) resumeRepair() error {
	c := d.cfg
	if err := d.resumeKeeping(); err != nil {
		return err
	}
	if err := c.differed(c.Dir); errors.Is(err, errOutvoted) {
		d.outvoted.Store(true)
		d.State.Refuse(err)
	} else if err != nil {
		return err
	}
	d.loadProvenance()
	d.hasDiffered.Store(c.Archived && d.Marked(everDiverged))
	d.RecordSummary()
	return errors.Join(c.FS.RemoveAll(c.path(freshName)), c.FS.RemoveAll(c.path(copyingName)), d.DropDamagedStates())
}
