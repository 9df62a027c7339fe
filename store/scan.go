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

// This file reads a page of a range. Its values may lie in several runs, and the others lie in the order of their revisions, so
// that each can take two reads from the disk. A scan collects several values that are not in memory, reads them in the order
// in which they lie, and lets the reads overlap if the disk is slow.

const (
	// mostMissing is how many values a scan reads together.
	mostMissing = 64
	// scanReaders is how many goroutines share them if a value has taken longer than slowValue, and so has probably come
	// from the disk. Otherwise, starting them would take longer than the reads.
	scanReaders = 8
	slowValue   = 50 * time.Microsecond
)

// pager collects the items of a page.
type pager struct {
	Page
	src     index.Source
	fill    index.Filler
	changes row.ChangeReader

	items       []kv.Item
	sized, size int // how many of them are known to fit into the page, and their size
	missing     []missingValue
	pending     atomic.Int64 // size of the values of the other items, as far as they have been read
	slow        bool
}

// missingValue is an item whose value has yet to be read.
type missingValue struct {
	item   int
	v      row.Version
	newest bool
	place  uint64 // its revision, or the first one of its run
}

// scanPage reads a page of r.
func scanPage(src index.Source, r kv.Range, p Page) (items []kv.Item, more bool, err error) {
	g := pager{Page: p, src: src, fill: src.Filler(), changes: src.Changes()}
	defer func() { err = errors.Join(err, g.changes.Close()) }()
	for key, newest := range src.Versions(index.Course{Span: row.SpanOf(r.Bounds()), Reverse: p.Reverse, After: uint64(p.Revision)}, &err) {
		v, value, err := row.VersionAt(g.changes.From, key, *newest, uint64(p.Revision))
		if err != nil {
			return nil, false, err
		}
		if !v.Live() {
			continue
		}
		if more = g.full(); more {
			break
		}
		item := v.Item(string(key))
		if !p.KeysOnly {
			if value == nil {
				value = src.Value(key, v.Mod)
			}
			g.pending.Add(int64(len(value)))
			if item.Value = value; value == nil {
				g.missing = append(g.missing, missingValue{len(g.items), v, v.Mod == newest.Mod, cmp.Or(g.changes.Layout.Find(v.Mod, key).First, v.Mod)})
			}
		}
		if g.items = append(g.items, item); g.due() {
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
	return g.items[:g.sized], more || g.sized < len(g.items), nil
}

func (g *pager) full() bool {
	return g.Limit > 0 && len(g.items) == g.Limit || g.MaxBytes > 0 && g.size >= g.MaxBytes
}

// overflows reports whether the values that have been read fill the page.
func (g *pager) overflows() bool { return g.MaxBytes > 0 && g.size+int(g.pending.Load()) >= g.MaxBytes }

// due reports whether the missing values should be read. It assumes that they are as large as the earlier ones, so that
// few are read that do not fit into the page.
func (g *pager) due() bool {
	return len(g.missing) == 0 || len(g.missing) == mostMissing || g.overflows() ||
		g.sized == 0 || g.MaxBytes > 0 && g.size+(len(g.items)-g.sized)*(g.size/g.sized) >= g.MaxBytes
}

// complete reads the missing values, and counts the items that fit into the page.
func (g *pager) complete() (err error) {
	if len(g.missing) > 0 {
		err = g.readMissing()
	}
	for g.pending.Store(0); err == nil && g.sized < len(g.items) && !g.overflows(); g.sized++ {
		item := &g.items[g.sized]
		if item.Value == nil && !g.KeysOnly { // the values were larger than expected
			item.Value, err = g.changes.Value(uint64(item.ModRevision), []byte(item.Key))
		}
		g.size += len(item.Key) + len(item.Value)
	}
	return err
}

func (g *pager) readMissing() (err error) {
	all := g.missing
	g.missing = g.missing[:0]
	if g.Reverse {
		slices.Reverse(all)
	}
	slices.SortStableFunc(all, func(a, b missingValue) int { return cmp.Compare(a.place, b.place) })
	began, readers := time.Now(), 1
	if g.slow && len(all) > 1 {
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
	telling := len(all) > 1 || g.changes.Layout.Find(all[0].v.Mod, nil).ID == row.InPlace
	g.slow = telling && time.Since(began)*time.Duration(readers) > slowValue*time.Duration(len(all))
	for i := range all {
		if m := &all[i]; m.newest && g.items[m.item].Value != nil {
			g.fill.Offer(g.items[m.item].Key, &m.v, g.items[m.item].Value)
		}
	}
	return nil
}

// read reads values until the page overflows.
func (g *pager) read(changes *row.ChangeReader, part []missingValue) (err error) {
	for i := 0; i < len(part) && err == nil && !g.overflows(); i++ {
		item := &g.items[part[i].item]
		item.Value, err = changes.Value(part[i].v.Mod, []byte(item.Key))
		g.pending.Add(int64(len(item.Value)))
	}
	return err
}
