package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
)

// record contains what one watch received from all the members that it ran on.
type record struct {
	name     string
	in       replkv.Range
	previous bool
	puts     bool // the watch only receives puts
	slow     bool
	wander   bool // the watch is occasionally restarted from a revision that it has already received

	mu    sync.Mutex // protects the fields below
	spans []span
}

// span is a period without a reported gap.
type span struct {
	after   replkv.Revision // the watch must deliver every change after this revision
	changes []replkv.Change
	at      replkv.Revision
}

func (r *record) options(after replkv.Revision) []replkv.WatchOption {
	opts := []replkv.WatchOption{replkv.AfterRevision(after), replkv.WithProgress(100 * time.Millisecond)}
	if r.previous {
		opts = append(opts, replkv.WithPrevious())
	}
	if r.puts {
		opts = append(opts, replkv.OnlyPuts())
	}
	return opts
}

// follow watches until ctx is done. When a member stops, the watch resumes on another one after the
// last change that it received. A slow watch is only slow until busy is done.
func (r *record) follow(ctx, busy context.Context, run *Load, rng *rand.Rand, pick func() concurrency.Store) {
	r.begin(run.cfg.Start)
	for ctx.Err() == nil {
		db := pick()
		if db == nil {
			wait.Pause(ctx, nil, 100*time.Millisecond)
			continue
		}
		err := r.loop(ctx, busy, rng, db, run.cfg.Start)
		gone, compacted := errors.AsType[*replkv.CompactedError](err)
		switch {
		case err == nil: // loop returned because the watch is moving to another member
		case ctx.Err() != nil:
			if !errors.Is(err, ctx.Err()) {
				run.fail("%s: at the end of ctx: %v", r.name, err)
			}
		case compacted:
			run.count(CountCompacted)
			r.lose(run, gone)
		case stopped(db) || run.excused(err) || errors.Is(err, replkv.ErrNoLeader) || errors.Is(err, context.DeadlineExceeded):
			wait.Pause(ctx, nil, 50*time.Millisecond)
		default:
			run.fail("%s: at %d: %v", r.name, r.at(), err)
			wait.Pause(ctx, nil, 50*time.Millisecond)
		}
	}
}

// lose ends a span because of a CompactedError. Every change before gone.Revision must have been
// delivered. The next span begins where the history now begins.
func (r *record) lose(run *Load, gone *replkv.CompactedError) {
	r.mu.Lock()
	s := &r.spans[len(r.spans)-1]
	if gone.Revision <= s.at || gone.Compacted < gone.Revision {
		run.fail("%s: at %d: %v", r.name, s.at, gone)
	}
	s.at = gone.Revision - 1
	r.mu.Unlock()
	r.begin(gone.Compacted)
}

func (r *record) begin(after replkv.Revision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spans = append(r.spans, span{after: after, at: after})
}

func (r *record) at() replkv.Revision {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.spans[len(r.spans)-1].at
}

func (r *record) loop(ctx, busy context.Context, rng *rand.Rand, db concurrency.Store, start replkv.Revision) error {
	for c, err := range db.Watch(ctx, r.in, r.options(r.at())...) {
		if err != nil {
			return err
		}
		r.mu.Lock()
		s := &r.spans[len(r.spans)-1]
		s.changes, s.at = append(s.changes, c), max(s.at, c.Revision)
		r.mu.Unlock()
		switch {
		case r.slow && rng.IntN(60) == 0: // the watch's queue overflows during this pause
			wait.Pause(busy, nil, time.Duration(5+rng.IntN(10))*time.Second)
		case r.slow:
			wait.Pause(busy, nil, time.Duration(rng.IntN(40))*time.Millisecond)
		}
		if r.wander && rng.IntN(100) == 0 {
			r.begin(c.Revision - replkv.Revision(rng.IntN(int(min(c.Revision-start+1, 50)))))
			return nil
		}
	}
	return nil
}

// reference contains the events of each revision that is known. whole is set if no revision is
// missing.
type reference struct {
	events map[replkv.Revision][]replkv.Event
	whole  bool
	start  replkv.Revision // see past
}

func describeEvent(e replkv.Event) string {
	return fmt.Sprintf("%v %s=%x at %d, created at %d, version %d", e.Kind, e.Item.Key, e.Item.Value, e.Item.ModRevision, e.Item.CreateRevision, e.Item.Version)
}

// check runs the validators on a record. They are named after those in etcd's robustness tests.
func (r *record) check(run *Load, ref reference, final replkv.Revision) {
	for _, s := range r.spans {
		for name, validate := range map[string]func(*span, reference) error{
			"ordered": r.ordered, "unique": r.unique, "atomic": r.atomic, "reliable": r.reliable, "bookmarkable": r.bookmarkable,
			"filter": r.filter, "previous": r.previousItems, "resumable": r.resumable,
		} {
			if err := validate(&s, ref); err != nil {
				run.fail("%s, from %d: not %s: %v", r.name, s.after, name, err)
			}
		}
	}
	if last := r.spans[len(r.spans)-1].at; last < final {
		run.fail("%s ended at %d of %d", r.name, last, final)
	}
}

func (s *span) events(fn func(c *replkv.Change) error) error {
	for i := range s.changes {
		if !s.changes[i].Progress {
			if err := fn(&s.changes[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// ordered checks that revisions never decrease.
func (r *record) ordered(s *span, _ reference) error {
	last := s.after
	return s.events(func(c *replkv.Change) error {
		if c.Revision < last {
			return fmt.Errorf("revision %d came after revision %d", c.Revision, last)
		}
		last = c.Revision
		return nil
	})
}

// unique checks that no event is delivered twice.
func (r *record) unique(s *span, _ reference) error {
	seen := map[string]bool{}
	return s.events(func(c *replkv.Change) error {
		for _, e := range c.Events {
			id := fmt.Sprint(c.Revision, e.Item.Key)
			if seen[id] {
				return fmt.Errorf("%s", describeEvent(e))
			}
			seen[id] = true
		}
		return nil
	})
}

// wanted returns the events that match the watch's options.
func (r *record) wanted(events []replkv.Event) (out []replkv.Event) {
	for _, e := range events {
		if r.in.Contains(e.Item.Key) && !(r.puts && e.Kind == replkv.EventDelete) {
			out = append(out, e)
		}
	}
	return out
}

// atomic checks that a Change contains all the events of its revision, in order. They must be the
// same for all watches.
func (r *record) atomic(s *span, ref reference) error {
	return s.events(func(c *replkv.Change) error {
		told, known := ref.events[c.Revision]
		if !known && !ref.whole {
			return nil // none of the watches on all keys received this revision
		}
		want := r.wanted(told)
		if !slices.EqualFunc(c.Events, want, func(a, b replkv.Event) bool { return describeEvent(a) == describeEvent(b) }) {
			return fmt.Errorf("revision %d has %d events, want %d: %v", c.Revision, len(c.Events), len(want), c.Events)
		}
		return nil
	})
}

// reliable checks that no revision is missing from a span.
func (r *record) reliable(s *span, ref reference) error {
	next := s.after
	missing := func(until replkv.Revision) error {
		for next++; next < until; next++ {
			_, known := ref.events[next]
			if !known && ref.whole || len(r.wanted(ref.events[next])) > 0 {
				return fmt.Errorf("revision %d is missing (known: %v)", next, known)
			}
		}
		return nil
	}
	err := s.events(func(c *replkv.Change) error { return missing(c.Revision) })
	return errors.Join(err, missing(s.at+1))
}

// resumable checks that every event comes after the revision that the watch was asked to resume
// from.
func (r *record) resumable(s *span, _ reference) error {
	return s.events(func(c *replkv.Change) error {
		if c.Revision <= s.after {
			return fmt.Errorf("revision %d was delivered, but the watch began after %d", c.Revision, s.after)
		}
		return nil
	})
}

// bookmarkable checks that no event at or below revision R arrives after a progress report for R.
// Progress must never decrease.
func (r *record) bookmarkable(s *span, _ reference) error {
	promised := s.after
	for _, c := range s.changes {
		switch {
		case c.Progress && c.Revision < promised:
			return fmt.Errorf("progress report %d came after progress report %d", c.Revision, promised)
		case !c.Progress && c.Revision <= promised:
			return fmt.Errorf("an event at revision %d came after progress report %d", c.Revision, promised)
		}
		if c.Progress {
			promised = c.Revision
		}
	}
	return nil
}

// filter checks that only the requested events are delivered.
func (r *record) filter(s *span, _ reference) error {
	return s.events(func(c *replkv.Change) error {
		if len(r.wanted(c.Events)) != len(c.Events) || len(c.Events) == 0 {
			return fmt.Errorf("unwanted events at revision %d: %v", c.Revision, c.Events)
		}
		return nil
	})
}

// previousItems checks that Prev is the previous version of the item, up to the first revision that
// is missing from the reference.
func (r *record) previousItems(s *span, ref reference) error {
	if !r.previous {
		return s.events(func(c *replkv.Change) error {
			for _, e := range c.Events {
				if e.Prev != nil {
					return fmt.Errorf("revision %d has previous items, but the watch did not request them", c.Revision)
				}
			}
			return nil
		})
	}
	state, at := map[string]replkv.Item{}, ref.start
	return s.events(func(c *replkv.Change) error {
		for at++; at < c.Revision; at++ {
			if _, known := ref.events[at]; !known {
				at-- // no watch received this revision, so the previous items are unknown from here on
				return nil
			}
			replay(state, ref.events[at])
		}
		for _, e := range c.Events {
			want, had := state[e.Item.Key]
			if had != (e.Prev != nil) || had && fmt.Sprint(*e.Prev) != fmt.Sprint(want) {
				return fmt.Errorf("revision %d: the previous item of %s is %+v, want %+v (exists: %v)", c.Revision, e.Item.Key, e.Prev, want, had)
			}
		}
		if _, known := ref.events[at]; !known {
			at-- // none of the watches on all keys received this revision, so it may contain more events than we know of
			return nil
		}
		replay(state, ref.events[at])
		return nil
	})
}

func replay(state map[string]replkv.Item, events []replkv.Event) {
	for _, e := range events {
		if e.Kind == replkv.EventDelete {
			delete(state, e.Item.Key)
		} else {
			state[e.Item.Key] = e.Item
		}
	}
}
