package catalog

import (
	"cmp"
	"slices"
	"time"
)

// This file measures the age of base backups for the retention.
//
// A store and an archive in a local directory share one clock. If that clock is a year ahead, the
// archive looks exactly like that of a store which was stopped for a year. So the age of a backup
// is the sum of the gaps between the uploads after it, and each gap counts as at most MaxUploadGap.
// The uploads are taken in the order of the log, and not of their times, because a wrong clock
// puts those out of order.
//
// Pruning lists only some of the uploads: all base backups, but few chunks. That can make a backup
// look younger, and so keeps it for longer.

// MaxUploadGap is the most that the time between two uploads counts towards the retention. It must
// not be below maxBaseInterval, or the backups of a store that is always written to would age too
// slowly.
const MaxUploadGap = 24 * time.Hour

// baseAges has the age of each base backup, by name.
type baseAges map[string]time.Duration

// baseAges measures the base backups of tip and its listed ancestors, up to tip's newest upload.
func (c *Catalog) baseAges(tip *TimelineObjects) baseAges {
	uploads := c.uploadsOf(tip.Name)
	for _, o := range c.Metadata.Ancestry(tip.Name) {
		uploads = append(uploads, c.uploadsOf(o.Timeline)...)
	}
	ages := baseAges{}
	var age time.Duration
	for i, o := range uploads {
		if i > 0 {
			gap := uploads[i-1].Modified.Sub(o.Modified)
			age += min(max(gap, 0), MaxUploadGap)
		}
		if o.Kind == Base {
			ages[o.Name] = age
		}
	}
	return ages
}

// uploadsOf returns the known uploads of a timeline, newest first. If none of its objects has been
// listed, its newest owner record stands in for them.
func (c *Catalog) uploadsOf(timeline string) []*Object {
	if t := c.Find(timeline); t != nil {
		uploads := slices.Concat(t.UsableBases(), t.Chunks)
		slices.SortStableFunc(uploads, func(a, b *Object) int { return cmp.Compare(b.Index, a.Index) })
		return uploads
	}
	if c.Metadata.HasRecord(timeline) {
		return []*Object{{Modified: c.Metadata.recordStoredAt(timeline)}}
	}
	return nil
}

// expiry decides which base backups are older than a retention.
type expiry struct {
	now       time.Time
	ages      baseAges
	retention time.Duration
}

// newestExpiredBase returns the newest usable base backup of t that is older than the retention by
// the bucket's clock, by the leader's clock and by the uploads after it. It returns nil if there is
// none.
func (x expiry) newestExpiredBase(t *TimelineObjects) *Object {
	cutoff := x.now.Add(-x.retention)
	return Last(slices.DeleteFunc(t.UsableBases(), func(o *Object) bool {
		return !o.olderThan(cutoff) || x.ages[o.Name] < x.retention
	}))
}
