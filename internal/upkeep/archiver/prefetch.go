package archiver

import (
	"context"
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// This file makes independent requests concurrently. A stopping member has time for only a few
// round trips to the bucket.

// maxConcurrentRequests limits the small requests that one task has in flight.
const maxConcurrentRequests = 32

// requestAll calls request for the items in concurrent batches, and returns the results in the
// order of the items. It starts no further batch after an error.
func requestAll[T, R any](items []T, request func(T) (R, error)) ([]R, error) {
	type result struct {
		value R
		err   error
	}
	values := make([]R, 0, len(items))
	for batch := range slices.Chunk(items, maxConcurrentRequests) {
		results := wait.All(batch, func(item T) result {
			value, err := request(item)
			return result{value, err}
		})
		for _, r := range results {
			if r.err != nil {
				return nil, r.err
			}
			values = append(values, r.value)
		}
	}
	return values, nil
}

// listTimelines adds the newest objects of each named timeline to found, unless found has that
// timeline already.
func (r *reader) listTimelines(ctx context.Context, meta catalog.Metadata, names []string, found map[string]*catalog.TimelineObjects) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return found[name] != nil })
	slices.Sort(names)
	listed, err := requestAll(slices.Compact(names), func(name string) (*catalog.TimelineObjects, error) {
		return r.listTimeline(ctx, meta, name, 0, catalog.AnyIndex)
	})
	for _, t := range listed {
		found[t.Name] = t
	}
	return err
}

// reusingLister returns a lister that shares found with listTimelines. It lists a timeline again
// only if a child's branch point needs an older base backup than the newest one.
func (r *reader) reusingLister(ctx context.Context, found map[string]*catalog.TimelineObjects) timelineLister {
	return func(meta catalog.Metadata, name string, latestBase uint64) (*catalog.TimelineObjects, error) {
		if err := r.listTimelines(ctx, meta, []string{name}, found); err != nil {
			return nil, err
		}
		if t := found[name]; t.BaseUpTo(latestBase) == t.BaseUpTo(catalog.AnyIndex) {
			return t, nil
		}
		return r.listTimeline(ctx, meta, name, 0, latestBase)
	}
}

// likelyStages returns a timeline, and the ancestors that a restore of its newest data may need as
// far as earlier listings have shown.
func (r *reader) likelyStages(meta catalog.Metadata, timeline string) []string {
	names := []string{timeline}
	for range catalog.MaxBranchPoints + 1 {
		o := meta.OriginOf(timeline)
		if _, based := r.hasBase.Load(timeline); based || !o.HasBranchPoint() || meta.Historical[o.Timeline] {
			break
		}
		timeline = o.Timeline
		names = append(names, timeline)
	}
	return names
}
