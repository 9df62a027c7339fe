package timeline

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
)

// This file checks that listings show what the leader has sent. The status counts nothing else.

const (
	// checkInterval is how soon the leader notices that the archive has lost something, or has got a rival. It is also
	// how long a listing may lag behind an upload.
	checkInterval = 15 * time.Second
	// chunksPerCheck is about one page of a listing. For each further page, the checks of all chunks are rarer.
	chunksPerCheck = 1000
)

// sent is a chunk that a restore of the newest data needs.
type sent struct {
	*object
	after stop      // the state at its end; zero if another leader has uploaded it
	at    time.Time // when it was uploaded
}

// listing is what a check has found.
type listing struct {
	expected map[string]bool // true for those that were listed
	sizes    map[string]int64
	others   *contents
}

func (f listing) add(o archive.Object) error {
	if _, ok := f.expected[o.Name]; ok {
		f.expected[o.Name] = true
		f.sizes[o.Name] = o.Size
		return nil
	}
	return f.others.add(o)
}

// check lists the chunks that have not been shown yet, together with the object before them. That proves that they are
// in the same place, unlike those in a directory below a mount point. From time to time, and while the member stops, it
// lists everything since the newest base. If something is lost or foreign, the leader begins again.
func (l *leader) check(ctx context.Context) error {
	whole := l.stopping.Load() || !time.Now().Before(l.checkAt)
	if l.claim == nil || l.head == nil || !whole && l.shown == len(l.chunks) {
		return nil
	}
	first := 0
	if !whole {
		first = max(l.shown-1, 0)
	}
	found, err := l.list(ctx, l.chunks[first:], whole || l.shown == 0)
	if err != nil {
		return err
	}
	if rival, err := l.hasForeign(ctx, found.others); err != nil || rival {
		if rival {
			l.reset()
		}
		return err
	}
	if lost := l.lost(found); lost != "" {
		l.cfg.Logger.Warn("the archive lacks an object that it has accepted", "name", lost)
		l.missed = true
		l.reset()
		return nil
	}
	for ; l.shown < len(l.chunks) && found.expected[l.chunks[l.shown].name]; l.shown++ {
		l.advanced(l.chunks[l.shown].object, l.chunks[l.shown].after)
	}
	if l.dropCovered(); whole {
		l.checkAt = time.Now().Add(checkInterval * time.Duration(1+len(l.chunks)/chunksPerCheck))
		l.update(func(*archive.Status) { l.checked = l.done })
	}
	return nil
}

// list looks for chunks, and for the newest base if withBase is true.
func (l *leader) list(ctx context.Context, chunks []sent, withBase bool) (found listing, err error) {
	timeline, from := l.claim.Timeline, l.head.index+1
	found = listing{map[string]bool{}, map[string]int64{}, l.knownClaims().contents(timeline)}
	for _, c := range chunks {
		found.expected[c.name], from = false, min(from, c.index)
	}
	if withBase {
		from = min(from, l.base.index+1)
		found.expected[l.base.name], found.expected[l.base.name+checksumSuffix] = false, false
		err = l.bucket.list(ctx, timeline+basesDir, l.base.name[:len(l.base.name)-1], found.add)
	}
	if err == nil {
		err = l.bucket.list(ctx, timeline+chunksDir, chunksFrom(timeline, from), found.add)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return found, err
}

// lost returns the name of an object that should have been listed by now, or "".
func (l *leader) lost(found listing) string {
	absent := func(name string) bool {
		listed, expected := found.expected[name]
		return expected && (!listed || found.sizes[name] == 0 && found.sizes[l.base.name+checksumSuffix] > 0) // see dropEmpty
	}
	if absent(l.base.name) || absent(l.base.name+checksumSuffix) {
		return l.base.name
	}
	for i, c := range l.chunks {
		if absent(c.name) && (i < l.shown || time.Since(c.at) > checkInterval) {
			return c.name
		}
	}
	return ""
}

// hasForeign reports whether t has an object from another log.
func (l *leader) hasForeign(ctx context.Context, t *contents) (bool, error) {
	objects := t.objects()
	if slices.ContainsFunc(objects, func(o *object) bool { return o.index > l.cfg.State.State().Index }) {
		if err := l.confirm(ctx); err != nil { // it may be from a later leader
			return false, err
		}
	}
	h := l.history(true)
	return slices.ContainsFunc(objects, func(o *object) bool { return h.of(o.index, o.seal) == foreign }), nil
}

// dropCovered forgets the chunks that have been shown, and that the newest base has replaced.
func (l *leader) dropCovered() {
	for l.shown > 0 && l.chunks[0].index <= l.base.index {
		l.chunks, l.shown = l.chunks[1:], l.shown-1
	}
}

// reset makes the leader read the archive again, and counts nothing as archived until then.
func (l *leader) reset() {
	if l.basing != nil {
		l.cancelBase()
		<-l.basing
		l.basing = nil
	}
	l.claim, l.head, l.base, l.chunks, l.shown, l.uploaded = nil, nil, nil, nil, 0, stop{}
	l.update(func(s *archive.Status) {
		s.Newest, s.Base, l.done, l.checked = archive.Point{}, archive.Point{}, stop{at: l.done.at}, stop{}
	})
}
