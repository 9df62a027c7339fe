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
	// orderProof is after how many names in order a listing is taken to be sorted.
	orderProof = 100
)

// settleTime is how long a member must have led before it shortens the retention. If it runs on a copy of a disk, the original
// has noticed that by then.
const settleTime = 5 * time.Minute

// retention returns the retention that applies to the leader's timeline, given the one that is recorded.
func (l *leader) retention(recorded time.Duration) time.Duration {
	own := l.cfg.Archive.Retention
	if own > 0 && (recorded < 0 || recorded > own) && time.Since(l.began) < settleTime {
		return recorded
	}
	return own
}

func (l *leader) startPruning(ctx context.Context) {
	interval, own := longestPruneInterval, l.claim
	if retention := l.cfg.Archive.Retention; retention > 0 {
		interval = min(interval, retention/4)
	}
	done, retention := make(chan struct{}), l.retention(own.Retention)
	l.pruning, l.pruneAt = done, time.Now().Add(interval)
	l.jobs.Go(func() {
		defer close(done)
		if retention > 0 {
			l.report(ctx, pruneTask, prune(ctx, l.bucket, own, retention))
		}
	})
}

// prune keeps the newest verified base that is older than the retention, and deletes what lies before it. That
// includes the timelines that this one continues, but they keep the longest retention that any of them has recorded. It
// never touches another branch, which may be the only copy of another cluster's data.
func prune(ctx context.Context, b *bucket, own *claim, retention time.Duration) error {
	timeline := own.Timeline
	all, err := readClaims(ctx, b, claims{})
	if err != nil || all.retired[timeline] || all.contested(timeline) {
		return err
	}
	tip, err := all.readTip(ctx, b, timeline, 0)
	if err != nil || tip.furthest() == nil {
		return err
	}
	lineage := []*contents{tip}
	for _, o := range all.ancestry(timeline) {
		parent, err := all.readTip(ctx, b, o.Timeline, 0)
		if err != nil {
			return err
		}
		if !all.continues(last(lineage).name, parent) || all.retentionOf(parent.name) <= 0 || all.contested(parent.name) {
			break
		}
		lineage = append(lineage, parent)
	}
	if err := deleteClaims(ctx, b, all, func(c *claim) bool { return c.Timeline == timeline && c.Term < own.Term }); err != nil {
		return err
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
		longest = max(longest, all.retentionOf(t.name))
	}
	if err := deleteOld(ctx, b, lineage, all, now.Add(-longest)); err != nil || longest == retention {
		return err
	}
	if tip, err = all.readTip(ctx, b, timeline, 0); err != nil {
		return err
	}
	return deleteOld(ctx, b, []*contents{tip}, all, now.Add(-retention))
}

// contested reports whether a rival comes from a timeline, so that the history is also the rival's.
func (all claims) contested(timeline string) bool {
	return slices.ContainsFunc(all.rivalsOf(timeline), func(rival string) bool { return all.descends(rival, timeline) })
}

// deleteOld deletes what lies before the newest base that is older than cutoff. The lineage begins with the newest timeline.
func deleteOld(ctx context.Context, b *bucket, lineage []*contents, all claims, cutoff time.Time) error {
	for i, t := range lineage {
		old := slices.DeleteFunc(t.usableBases(), func(o *object) bool { return o.modified.After(cutoff) || o.at.time().After(cutoff) })
		if len(old) == 0 {
			continue
		}
		if i+1 < len(lineage) {
			if err := retireParent(ctx, b, all, last(lineage).name); err != nil {
				return err
			}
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

// retireParent prepares the deletion of a timeline. If that continues one which stays, for example because its retention
// is not known, that one would become a branch again.
func retireParent(ctx context.Context, b *bucket, all claims, timeline string) error {
	name := all.originOf(timeline).Timeline
	if name == "" || all.retired[name] {
		return nil
	}
	parent, err := all.readTip(ctx, b, name, 0)
	if err != nil || parent.furthest() == nil || !all.continues(timeline, parent) {
		return err
	}
	return b.putBytes(ctx, retiredName(name), mark)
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
	return deleteClaims(ctx, b, all, func(c *claim) bool { return c.Timeline == t.name })
}

func deleteClaims(ctx context.Context, b *bucket, all claims, old func(*claim) bool) error {
	for _, c := range all.list {
		if old(c) {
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
