package store

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// This file reads a page of a range. Its values may lie in several runs, and the others lie in the
// order of their revisions, so that each can take two reads from the disk. A scan collects several
// values that are not in memory, reads them in the order in which they lie, and lets the reads
// overlap if the disk is slow.

const (
	// maxMissing is how many values a caller's scan reads together.
	maxMissing = 64
	// firstItems is the most items that a page has space for at first. A short range may have a high
	// limit.
	firstItems = 128
	// scanReaders is how many goroutines share them if a value has taken longer than slowValue, and
	// so has probably come from the disk. Otherwise, starting them would take longer than the
	// reads.
	scanReaders = 8
	slowValue   = 50 * time.Microsecond
)

// pager collects the items of a page.
type pager struct {
	Page
	src     index.Source
	fill    *index.Filler
	changes row.ChangeReader
	batch   int // how many values it reads together
	// verifies is true for a comparison. It takes no value from the cache, and its reads do not
	// overlap, so that it leaves the processors and the disk to callers.
	verifies bool

	items       []kv.Item
	copies      row.Copier
	sized, size int // how many of them are known to fit into the page, and their size
	missing     []missingValue
	pending     atomic.Int64 // size of the values of the other items, as far as they have been read
	slow        bool
}

// missingValue is an item whose value has yet to be read.
type missingValue struct {
	item  int
	mod   uint64
	place uint64 // its revision, or the first one of its run
}

// scanPage reads a page of r from the index rows. If fill is true, it offers the page to the cache.
func scanPage(src index.Source, r kv.Range, p Page, fill bool) (items []kv.Item, more bool, err error) {
	g := pager{Page: p, src: src, changes: src.Changes(), batch: maxMissing}
	if fill {
		g.fill = src.Filler()
	}
	return g.scan(r)
}

// scan reads the page of r. It may be called once.
func (g *pager) scan(r kv.Range) (items []kv.Item, more bool, err error) {
	src, p := g.src, g.Page
	defer func() { err = errors.Join(err, row.AsCorrupt(g.changes.Close())) }()
	span := row.SpanOf(r.Bounds())
	for key, newest := range src.Versions(index.Course{Span: span, Reverse: p.Reverse, After: uint64(p.Revision)}, &err) {
		v, value, err := row.VersionAt(g.changes.From, key, *newest, uint64(p.Revision))
		if err != nil {
			return nil, false, err
		}
		if !v.Live() {
			if newest.Mod > uint64(p.Revision) {
				g.fill.Skipped(key)
			}
			continue
		}
		if more = g.full(); more {
			break
		}
		g.fill.Added(newest)
		g.add(key, &v, value)
		if g.due() {
			if err := g.complete(); err != nil {
				return nil, false, err
			}
		}
	}
	if err == nil {
		err = g.complete()
	}
	if err != nil {
		return nil, false, err
	}
	items = g.items[:g.sized]
	more = more || g.sized < len(g.items)
	g.fill.Finish(span, index.Page(p), items, more)
	return items, more, nil
}

// add appends an item. value is nil if it has not been read.
func (g *pager) add(key []byte, v *row.Version, value []byte) {
	if len(g.items) == cap(g.items) {
		g.items = slices.Grow(g.items, g.expected())
	}
	item := v.Item(g.copies.Key(key, cap(g.items)-len(g.items)))
	switch {
	case g.KeysOnly:
	case value != nil:
		item.Value = value
		g.pending.Add(int64(len(value)))
	default:
		if g.missing == nil {
			g.missing = make([]missingValue, 0, min(cap(g.items), g.batch))
		}
		g.missing = append(g.missing, missingValue{item: len(g.items), mod: v.Mod})
	}
	g.items = append(g.items, item)
}

// expected returns how many more items the page will probably get.
func (g *pager) expected() int {
	n := max(firstItems, 7*len(g.items))
	if g.Limit > 0 {
		n = min(n, g.Limit-len(g.items))
	}
	if g.MaxBytes > 0 && g.size > 0 {
		n = min(n, (g.MaxBytes-g.size)/(g.size/g.sized)+maxMissing)
	}
	return n
}

func (g *pager) full() bool {
	return (g.Limit > 0 && len(g.items) == g.Limit) || (g.MaxBytes > 0 && g.size >= g.MaxBytes)
}

// overflows reports whether the values that have been read fill the page.
func (g *pager) overflows() bool { return g.MaxBytes > 0 && g.size+int(g.pending.Load()) >= g.MaxBytes }

// due reports whether the missing values should be read. It assumes that they are as large as the
// earlier ones, so that few are read that do not fit into the page.
func (g *pager) due() bool {
	return len(g.missing) == 0 || len(g.missing) == g.batch || g.overflows() ||
		g.sized == 0 || (g.MaxBytes > 0 && g.size+(len(g.items)-g.sized)*(g.size/g.sized) >= g.MaxBytes)
}

// complete reads the missing values, and counts the items that fit into the page.
func (g *pager) complete() (err error) {
	if len(g.missing) > 0 && !g.verifies {
		g.takeCached()
	}
	if len(g.missing) > 0 {
		err = g.readMissing()
	}
	g.pending.Store(0)
	for ; err == nil && g.sized < len(g.items) && !g.overflows(); g.sized++ {
		item := &g.items[g.sized]
		if item.Value == nil && !g.KeysOnly { // the values were larger than expected
			item.Value, err = g.changes.Value(uint64(item.ModRevision), []byte(item.Key))
			g.fill.Loaded(item)
		}
		g.size += len(item.Key) + len(item.Value)
	}
	return err
}

// takeCached takes those of the missing values that are in memory.
func (g *pager) takeCached() {
	g.src.Values(g.items[g.missing[0].item:], func(bytes int) bool {
		g.pending.Add(int64(bytes))
		return !g.overflows()
	})
	g.missing = slices.DeleteFunc(g.missing, func(m missingValue) bool { return g.items[m.item].Value != nil })
}

func (g *pager) readMissing() (err error) {
	all := g.missing
	g.missing = g.missing[:0]
	for i := range all {
		m := &all[i]
		m.place = cmp.Or(g.changes.Layout.Find(m.mod, []byte(g.items[m.item].Key)).First, m.mod)
	}
	if g.Reverse {
		slices.Reverse(all)
	}
	slices.SortStableFunc(all, func(a, b missingValue) int { return cmp.Compare(a.place, b.place) })
	began, readers := time.Now(), 1
	if g.slow && len(all) > 1 && !g.verifies {
		parts := slices.Collect(slices.Chunk(all, (len(all)+scanReaders-1)/scanReaders))
		readers, err = len(parts), errors.Join(wait.All(parts, func(part []missingValue) error {
			changes := g.src.Changes()
			return errors.Join(g.read(&changes, part), changes.Close())
		})...)
	} else {
		err = g.read(&g.changes, all)
	}
	if err != nil {
		return err
	}
	// The first value of a run also pays for its iterator and for the block of its neighbours.
	telling := len(all) > 1 || g.changes.Layout.Find(all[0].mod, nil).ID == row.InPlace
	g.slow = telling && time.Since(began)*time.Duration(readers) > slowValue*time.Duration(len(all))
	for i := range all {
		g.fill.Loaded(&g.items[all[i].item])
	}
	return nil
}

// read reads values until the page overflows.
func (g *pager) read(changes *row.ChangeReader, part []missingValue) (err error) {
	for i := 0; i < len(part) && err == nil && !g.overflows(); i++ {
		item := &g.items[part[i].item]
		item.Value, err = changes.Value(part[i].mod, []byte(item.Key))
		g.pending.Add(int64(len(item.Value)))
	}
	return err
}
