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
	pruneRetry           = 5 * time.Minute
	// unverifiedAge is how long a base without a checksum is left alone, because it may still be read back.
	unverifiedAge = 24 * time.Hour
	// orderProof is after how many names in order a listing is taken to be sorted.
	orderProof = 100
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
// includes the timelines that this one continues, but they keep the longest retention that any of them has recorded. It never touches another branch, which may be the only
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
	longest := retention
	for _, t := range lineage[1:] {
		if recorded := all.retentionOf(t.name); longest > 0 && (recorded < 0 || recorded > longest) {
			longest = recorded
		}
	}
	if longest == retention {
		return deleteOld(ctx, b, lineage, all, now.Add(-retention))
	}
	if longest > 0 {
		if err := deleteOld(ctx, b, lineage, all, now.Add(-longest)); err != nil {
			return err
		}
		if tip, err = readTip(ctx, b, timeline); err != nil {
			return err
		}
	}
	return deleteOld(ctx, b, []*contents{tip}, all, now.Add(-retention))
}

// deleteOld deletes what lies before the newest base that is older than cutoff. The lineage begins with the newest timeline.
func deleteOld(ctx context.Context, b *bucket, lineage []*contents, all claims, cutoff time.Time) error {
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
	chunks, err := chunksUpTo(ctx, b, t.name, index)
	if err != nil {
		return err
	}
	for _, name := range append(names, chunks...) {
		if err := b.delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// chunksUpTo returns the names of the chunks that end at or before index, oldest first. It ends the listing early once the
// server has shown that it lists in order.
func chunksUpTo(ctx context.Context, b *bucket, timeline string, index uint64) (names []string, err error) {
	before, later := "", 0
	err = b.list(ctx, timeline+chunksDir, "", func(listed archive.Object) error {
		if listed.Name < before {
			later = math.MinInt
		}
		before = listed.Name
		switch o := parseObject(listed); {
		case o != nil && o.index <= index:
			names = append(names, o.name)
		case later == orderProof:
			return errEnough
		default:
			later++
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}
