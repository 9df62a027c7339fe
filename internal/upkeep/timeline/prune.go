package timeline

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
)

const (
	longestPruneInterval = time.Hour
	// unverifiedAge is how long a base without a checksum is left alone, because it may still be read back.
	unverifiedAge = 24 * time.Hour
	prunePage     = 1000
)

func (l *leader) startPruning(ctx context.Context) {
	interval, retention := longestPruneInterval, l.cfg.Archive.Retention
	if retention > 0 {
		interval = min(interval, retention/4)
	}
	done, timeline := make(chan struct{}), l.claim.Timeline
	l.pruning, l.pruneAt = done, time.Now().Add(interval)
	l.jobs.Go(func() {
		defer close(done)
		if retention > 0 {
			l.report(ctx, pruneTask, prune(ctx, l.bucket, timeline, retention))
		}
	})
}

// prune keeps the newest verified base that is older than the retention, and deletes what lies before it. That
// includes the timelines that this one continues. It never touches another branch, which may be the only
// copy of another cluster's data.
func prune(ctx context.Context, b *bucket, timeline string, retention time.Duration) error {
	all, err := readClaims(ctx, b)
	if err != nil {
		return err
	}
	tip, err := readTip(ctx, b, timeline)
	if err != nil || tip.furthest() == nil {
		return err
	}
	lineage := []*contents{tip}
	for o := all.originOf(timeline); o.Timeline != "" && len(lineage) < len(all.list); o = all.originOf(o.Timeline) {
		parent, err := readTip(ctx, b, o.Timeline)
		if err != nil {
			return err
		}
		if !o.continues(parent) {
			break
		}
		lineage = append(lineage, parent)
	}
	// The member's clock and the bucket's must agree that a base is old. One that is far ahead deletes nothing.
	now := time.Now()
	if written := tip.furthest().modified; written.Before(now) {
		now = written
	}
	if err := deleteUnverified(ctx, b, tip, now.Add(-unverifiedAge)); err != nil {
		return err
	}
	cutoff := now.Add(-retention)
	for i, t := range lineage {
		old := slices.DeleteFunc(t.usableBases(), func(o *object) bool { return o.modified.After(cutoff) || o.at.time().After(cutoff) })
		if len(old) == 0 {
			continue
		}
		for _, older := range slices.Backward(lineage[i+1:]) {
			if err := deleteTimeline(ctx, b, older, all); err != nil {
				return err
			}
		}
		return deleteBefore(ctx, b, t, last(old).index)
	}
	return nil
}

func deleteUnverified(ctx context.Context, b *bucket, t *contents, before time.Time) error {
	for _, o := range t.bases {
		if t.checksums[o.name] == nil && o.modified.Before(before) {
			if err := b.delete(ctx, o.name); err != nil {
				return err
			}
		}
	}
	return nil
}

func deleteTimeline(ctx context.Context, b *bucket, t *contents, all claims) error {
	if err := deleteBefore(ctx, b, t, math.MaxUint64); err != nil {
		return err
	}
	for _, c := range all.list {
		if c.Timeline == t.name {
			if err := b.delete(ctx, c.name); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteBefore deletes what a base at index makes unnecessary. The bases go first, so that the archive never
// offers a point whose chunks are gone.
func deleteBefore(ctx context.Context, b *bucket, t *contents, index uint64) error {
	var names []string
	for _, o := range t.checksums {
		if o.index < index {
			names = append(names, o.name+checksumSuffix)
		}
	}
	slices.Sort(names)
	for _, o := range t.bases {
		if o.index < index {
			names = append(names, o.name)
		}
	}
	for after := ""; ; {
		for _, name := range names {
			if err := b.delete(ctx, name); err != nil {
				return err
			}
		}
		names = nil
		err := b.list(ctx, t.name+chunksDir, after, func(listed archive.Object) error {
			o := parseObject(listed)
			if len(names) == prunePage || o != nil && o.index > index {
				return errEnough
			}
			if after = listed.Name; o != nil {
				names = append(names, o.name)
			}
			return nil
		})
		if err != nil || len(names) == 0 {
			return err
		}
	}
}
