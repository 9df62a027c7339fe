package watch

import (
	"math/rand/v2"

	"github.com/replkv/replkv/kv"
)

// audience finds the watchers for an event. Watchers that want only one kind of event are kept apart, so
// that they add no cost to events of the other kind.
type audience struct{ puts, deletes, both ranges }

// of returns the ranges to which w belongs.
func (a *audience) of(w *Watcher) *ranges {
	switch {
	case !w.o.Wants(kv.EventDelete):
		return &a.puts
	case !w.o.Wants(kv.EventPut):
		return &a.deletes
	}
	return &a.both
}

// each calls fn for every watcher that wants an event.
func (a *audience) each(kind kv.EventKind, key []byte, fn func(*Watcher)) {
	a.both.each(key, fn)
	if kind == kv.EventPut {
		a.puts.each(key, fn)
	} else {
		a.deletes.each(key, fn)
	}
}

// ranges finds the watchers for a key. Watchers of a single key are kept in a map, and all others
// in an interval tree.
type ranges struct {
	exact map[string][]*Watcher
	wide  map[*Watcher]*interval
	tree  *interval
	added uint64   // number of intervals so far
	rng   rand.PCG // for their priorities
}

// interval is a node in the tree. It contains a watcher's range, and the highest end of all ranges
// in its subtree. The tree is a treap: it is sorted by from, and balanced by random priorities.
type interval struct {
	from, to string // to is exclusive, and unused if open is set
	open     bool
	w        *Watcher
	serial   uint64 // orders intervals with the same from
	priority uint64 // no lower than in the subtree

	left, right *interval
	reach       string
	endless     bool // the subtree contains a range without an upper bound
}

func (x *ranges) add(w *Watcher) {
	if key, ok := w.o.Range.Single(); ok {
		if x.exact == nil {
			x.exact = map[string][]*Watcher{}
		}
		w.slot = len(x.exact[key])
		x.exact[key] = append(x.exact[key], w)
		return
	}
	if x.wide == nil {
		x.wide = map[*Watcher]*interval{}
	}
	x.added++
	n := &interval{w: w, serial: x.added, priority: x.rng.Uint64()}
	n.from, n.to, n.open = w.o.Range.Bounds()
	x.wide[w] = n
	before, after := x.tree.without(n)
	x.tree = before.join(n.extend()).join(after)
}

func (x *ranges) remove(w *Watcher) {
	key, ok := w.o.Range.Single()
	if !ok {
		if n := x.wide[w]; n != nil {
			before, after := x.tree.without(n)
			x.tree = before.join(after)
			delete(x.wide, w)
		}
		return
	}
	all := x.exact[key]
	last := len(all) - 1
	if w.slot > last || all[w.slot] != w {
		return
	}
	all[w.slot], all[last].slot = all[last], w.slot
	all[last] = nil
	if last == 0 {
		delete(x.exact, key)
	} else {
		x.exact[key] = all[:last]
	}
}

// each calls fn for every watcher whose range contains key.
func (x *ranges) each(key []byte, fn func(*Watcher)) {
	for _, w := range x.exact[string(key)] {
		fn(w)
	}
	x.tree.stab(key, fn)
}

// without divides a tree into the intervals before n and those after it.
func (t *interval) without(n *interval) (before, after *interval) {
	switch {
	case t == nil:
		return nil, nil
	case t == n:
		return t.left, t.right
	case t.from < n.from || (t.from == n.from && t.serial < n.serial):
		t.right, after = t.right.without(n)
		return t.extend(), after
	}
	before, t.left = t.left.without(n)
	return before, t.extend()
}

// join returns one tree with the intervals of both. Those in t must come first.
func (t *interval) join(after *interval) *interval {
	switch {
	case t == nil:
		return after
	case after == nil:
		return t
	case t.priority > after.priority:
		t.right = t.right.join(after)
		return t.extend()
	}
	after.left = t.join(after.left)
	return after.extend()
}

// extend computes reach and endless from the node's children, and returns the node.
func (t *interval) extend() *interval {
	t.reach, t.endless = t.to, t.open
	for _, side := range [...]*interval{t.left, t.right} {
		if side != nil {
			t.reach, t.endless = max(t.reach, side.reach), t.endless || side.endless
		}
	}
	return t
}

func (t *interval) stab(key []byte, fn func(*Watcher)) {
	for ; t != nil && (t.endless || t.reach > string(key)); t = t.right {
		t.left.stab(key, fn)
		if t.from > string(key) {
			return
		}
		if t.open || t.to > string(key) {
			fn(t.w)
		}
	}
}
