package timeline

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

const (
	longestPruneInterval = time.Hour
	// orderProof is after how many names in order a listing is taken to be sorted.
	orderProof = 100
)

// settleTime is how long a member must have led before it shortens the retention. If it runs on a copy of a disk, the original
// has noticed that by then.
const settleTime = 5 * time.Minute

// retention returns the retention that applies to the leader's timeline, given the one that is recorded.
func (w *writer) retention(recorded time.Duration) time.Duration {
	own := w.cfg.Archive.Retention
	if own > 0 && (recorded < 0 || recorded > own) && time.Since(w.began) < settleTime {
		return recorded
	}
	return own
}

func (w *writer) startPruning(ctx context.Context) {
	interval, own := longestPruneInterval, w.claim
	if retention := w.cfg.Archive.Retention; retention > 0 {
		interval = min(interval, retention/4)
	}
	done, retention := make(chan struct{}), w.retention(own.Retention)
	w.pruning, w.pruneAt = done, time.Now().Add(interval)
	w.jobs.Go(func() {
		defer func() {
			if close(done); w.stopping.Load() {
				w.poke()
			}
		}()
		w.report(ctx, pruneTask, prune(ctx, w.reader, own, retention))
	})
}

// prune does the chores of the leader with the claim own.
func prune(ctx context.Context, r *reader, own *catalog.Claim, retention time.Duration) error {
	e, err := readExpiry(ctx, r, own, retention)
	if err != nil {
		return err
	}
	todo := e.Chores()
	for _, name := range todo.Marks {
		if err := r.putBytes(ctx, name, catalog.Mark); err != nil {
			return err
		}
	}
	if err := r.deleteAll(ctx, todo.Delete); err != nil {
		return err
	}
	for _, c := range todo.Cuts {
		chunks, err := chunksUpTo(ctx, r.bucket, c.Name, c.Index)
		if err == nil { // the bases go first, so that the archive never offers a point whose chunks are gone
			err = r.deleteAll(ctx, slices.Concat(c.BaseNames(todo.Keep), slices.DeleteFunc(chunks, func(name string) bool { return todo.Keep[name] }), c.After))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readExpiry lists what an expiry needs. Of the settled timelines, that is those that may be old enough to go.
func readExpiry(ctx context.Context, r *reader, own *catalog.Claim, retention time.Duration) (*catalog.Expiry, error) {
	e, found := &catalog.Expiry{Own: own, Retention: retention, Now: time.Now()}, map[string]*catalog.Contents{}
	all, err := r.claims(ctx)
	if err != nil {
		return nil, err
	}
	e.Shown, all = all.Shows(own), all.WithOwn(own)
	// A listing is used again, unless a joint needs an older base than it begins with.
	get := func(all catalog.Claims, name string, latestBase uint64) (t *catalog.Contents, err error) {
		if t = found[name]; t == nil {
			t, err = r.tip(ctx, all, name, 0, catalog.AnyIndex)
			found[name] = t
		}
		if err == nil && t.BaseUpTo(latestBase) != t.BaseUpTo(catalog.AnyIndex) {
			return r.tip(ctx, all, name, 0, latestBase)
		}
		return t, err
	}
	for _, name := range append(all.ClaimedWith(func(name string) bool { return !all.Settled[name] && name != own.Timeline }), own.Timeline) {
		lineage := map[string]*catalog.Contents{}
		if all, err = r.ascend(ctx, all, name, get, lineage); err != nil {
			return nil, err
		}
		if c := catalog.New(all, lineage); c.Find(name) != nil {
			if p := catalog.PlanNewest(c.Find(name)); p != nil {
				e.Needed = append(e.Needed, p)
			}
		}
	}
	for ancestry, i := all.Ancestry(own.Timeline), 1; retention >= 0 && i <= len(ancestry); i++ {
		o := ancestry[len(ancestry)-i]
		if all, err = r.include(ctx, all, o.Timeline); err != nil {
			return nil, err
		}
		if longer := all.Ancestry(own.Timeline); len(longer) > len(ancestry) { // its claim has shown older ones
			ancestry, i = longer, 0
			continue
		}
		t, err := get(all, o.Timeline, catalog.AnyIndex)
		if err != nil {
			return nil, err
		}
		if end := t.Furthest(); end != nil && end.Modified.After(e.Now.Add(-retention)) {
			break
		}
	}
	e.Catalog = catalog.New(all, found)
	return e, nil
}

func (b *bucket) deleteAll(ctx context.Context, names []string) error {
	for _, name := range names {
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
	err = b.list(ctx, timeline+catalog.ChunksDir, "", func(listed archive.Object) error {
		if listed.Name < before {
			later = math.MinInt
		}
		before = listed.Name
		switch o := catalog.ParseObject(listed); {
		case o != nil && o.Index <= index:
			names = append(names, o.Name)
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
