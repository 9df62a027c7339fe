package archiver

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/replkv/replkv/archive"
)

// ErrVanished means that an archive no longer lists the timelines that a DataCheck has seen.
var ErrVanished = errors.New("the archive was in use, and now looks empty: mount it again, or restart the members if you have emptied it")

// DataCheck tells an empty member whether its archive has data. A directory that is unmounted looks
// like a new archive, so a DataCheck remembers that it has seen a timeline.
type DataCheck struct {
	bucket      *bucket
	sawTimeline atomic.Bool
}

// NewDataCheck returns a DataCheck that has seen nothing.
func NewDataCheck(b archive.Bucket) *DataCheck { return &DataCheck{bucket: &bucket{inner: b}} }

// HasData reports whether the archive has a base backup or a chunk. Members that get different
// answers do not have the same archive. It returns an error if a cluster has acquired a timeline,
// but no timeline has data, and if the timelines of an earlier call have vanished.
func (c *DataCheck) HasData(ctx context.Context) (bool, error) {
	in := &reader{bucket: c.bucket}
	meta, err := in.listMetadata(ctx)
	names := slices.Concat(meta.CurrentTimelines(), slices.Collect(maps.Keys(meta.Historical)))
	switch {
	case len(names) > 0:
		c.sawTimeline.Store(true)
	case c.sawTimeline.Load() && (err == nil || errors.Is(err, fs.ErrNotExist)):
		return false, ErrVanished
	}
	if err != nil {
		return false, err
	}
	for _, name := range names {
		if used, err := in.hasData(ctx, name); used || err != nil {
			return err == nil, err
		}
	}
	if err := meta.NoDataError(); !IsEmpty(err) {
		return false, err
	}
	return false, nil
}

// lookForTimeline ignores errors, because the restore that follows reports a failing bucket.
func (c *DataCheck) lookForTimeline(ctx context.Context) {
	if !c.sawTimeline.Load() {
		_, _ = c.HasData(ctx)
	}
}

// confirmEmpty returns an error if a restore that has found no data may have missed it.
func (c *DataCheck) confirmEmpty(ctx context.Context) error {
	if !c.sawTimeline.Load() {
		return nil
	}
	used, err := c.HasData(ctx)
	if used {
		return errors.New("the archive has data, but has looked empty for a moment")
	}
	return err
}
