package timeline

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// This file checks that listings show what a writer has sent. The status counts nothing else.

const (
	// checkInterval is how soon the leader notices that the archive has lost something, or has got a rival. It is also
	// how long a listing may lag behind an upload.
	checkInterval = 15 * time.Second
	// chunksPerCheck is about one page of a listing. For each further page, the checks of all chunks are rarer.
	chunksPerCheck = 1000
)

// sent is a chunk that no listing has shown yet.
type sent struct {
	*catalog.Object
	after stop      // the state at its end
	at    time.Time // when it was uploaded
}

// check lists the chunks that have not been shown yet. From time to time, and while the member stops, it makes the whole plan
// again. If something is lost or foreign, the writer begins again.
func (w *writer) check(ctx context.Context) (err error) {
	whole := w.stopping.Load() || !time.Now().Before(w.checkAt) || w.plan != nil && w.doubt() > w.plan.Timeline.Doubt
	if w.plan == nil || !whole && len(w.sent) == 0 {
		return nil
	}
	if !whole && len(w.plan.Chunks) > 0 {
		if whole, err = w.checkNew(ctx); !whole {
			return err
		}
	}
	return w.checkWhole(ctx)
}

// checkNew lists the new chunks together with the one before them. That proves that they are in the same place, unlike those
// in a directory below a mount point. doubtful is true if only a whole check can tell what has happened.
func (w *writer) checkNew(ctx context.Context) (doubtful bool, err error) {
	all, _ := w.knownClaims()
	t, before := all.Contents(w.claim.Timeline), w.plan.End()
	err = w.bucket.list(ctx, t.Name+catalog.ChunksDir, catalog.ChunksFrom(t.Name, min(before.Index, w.sent[0].Index)), t.Add)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist), err
	}
	t.DropEmpty()
	find := func(o *catalog.Object) int {
		return slices.IndexFunc(t.Chunks, func(listed *catalog.Object) bool { return listed.Name == o.Name && !t.Unusable[o.Name] })
	}
	if foreign, err := w.hasForeign(ctx, t); err != nil || foreign || find(before) < 0 {
		return err == nil, err
	}
	for len(w.sent) > 0 && find(w.sent[0].Object) >= 0 {
		w.plan.Extend(t.Chunks[find(w.sent[0].Object)])
		w.advanced(w.sent[0].after)
		w.sent = w.sent[1:]
	}
	return w.overdue(), nil
}

// overdue reports whether a chunk should have been listed by now.
func (w *writer) overdue() bool { return len(w.sent) > 0 && time.Since(w.sent[0].at) > checkInterval }

func (w *writer) checkWhole(ctx context.Context) error {
	if !w.leads() { // a leader's watchRivals lists them
		all, err := w.claims(ctx)
		if err != nil {
			return err
		}
		w.successorIn(all)
	}
	c, p, err := w.review(ctx, w.claim)
	if err != nil {
		return err
	}
	t := c.Listed[w.claim.Timeline]
	if foreign, err := w.hasForeign(ctx, t); err != nil || foreign {
		if foreign {
			w.reset()
		}
		return err
	}
	w.examined = map[string]bool{}
	for _, o := range t.Objects() {
		w.examined[o.Name] = true
	}
	lost := p == nil || p.Index < w.plan.Index || p.Root().Base.Index < w.plan.Root().Base.Index
	if !lost {
		for w.adopt(p); len(w.sent) > 0 && w.sent[0].Index <= p.Index; w.sent = w.sent[1:] {
			w.advanced(w.sent[0].after)
		}
	}
	if lost || w.overdue() {
		w.cfg.Logger.Warn("the archive lacks an object that it has accepted", "before", w.head.Point(), "problem", t.Missing(t.Stretches()))
		w.missed = true
		w.reset()
		return nil
	}
	w.listed(c)
	w.update(func(*archive.Status) {
		if w.checked, w.checkedIndex, w.checks = w.done, p.Index, w.checks+1; p.Doubted() {
			w.checked = stop{}
		}
	})
	return nil
}

// listed publishes the catalog of a whole check, and schedules the next one.
func (w *writer) listed(c *catalog.Catalog) {
	own := c.Listed[w.claim.Timeline]
	w.checkAt = time.Now().Add(checkInterval * time.Duration(1+len(own.Chunks)/chunksPerCheck))
	w.update(func(*archive.Status) {
		// Only a timeline with data can be a branch.
		if before := w.lineage[own.Name]; w.cfg.Archive.RestoreEmpty && own.Furthest() != nil && (before == nil || before.Furthest() == nil) {
			wait.Wake(w.claimed)
		}
		w.lineage = c.Listed
	})
}

// hasForeign reports whether t has an object from another log.
func (w *writer) hasForeign(ctx context.Context, t *catalog.Contents) (bool, error) {
	objects := slices.DeleteFunc(t.Objects(), func(o *catalog.Object) bool { return w.examined[o.Name] })
	if w.leads() && slices.ContainsFunc(objects, func(o *catalog.Object) bool { return o.Index > w.cfg.State.State().Index }) {
		if err := w.confirm(ctx); err != nil { // it may be from a later leader
			return false, err
		}
	}
	h := w.history(w.leads())
	return slices.ContainsFunc(objects, func(o *catalog.Object) bool { return h.of(o.Index, o.Seal) == foreign }), nil
}

// reset makes the writer read the archive again, and counts nothing as archived until then.
func (w *writer) reset() {
	if w.basing != nil {
		w.cancelBase()
		<-w.basing
		w.basing = nil
	}
	w.claim, w.plan, w.head, w.sent, w.uploaded = nil, nil, nil, nil, stop{}
	w.update(func(s *archive.Status) {
		s.Newest, s.Base, w.done, w.checked, w.exposed = archive.Point{}, archive.Point{}, stop{at: w.done.at}, stop{}, catalog.ErrUnchecked
		w.checks++
	})
}
