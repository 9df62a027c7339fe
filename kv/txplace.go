package kv

import (
	"fmt"
	"slices"
	"strings"
)

// This file keeps a transaction that one store has begun from taking the keys of another store for
// its own.

// For returns a view of the transaction that has the keys of s. Use it if one Update needs a store
// and a Sub of it. Table.In and the like call it by themselves. Calls of the view return
// ErrInvalidArgument for keys outside the store that has begun the transaction, if s belongs to
// another cluster, and if a wrapper hides where the keys of s are; see "Wrappers" in the package's
// documentation.
//
// If s is nil, or is the store that has begun the transaction, the result is t, even if t comes
// from Tx.Sub.
func (t *Tx) For(s KV) *Tx { return &Tx{*t.ReadTx.For(s)} }

// For is like Tx.For.
func (t *ReadTx) For(s KV) *ReadTx {
	root, prefix := unwrap(s)
	base, serves, known := t.locate(root)
	if (!known && t.alreadyAt(root, prefix)) || (known && serves && base+prefix == t.store) {
		return t
	}
	view := *t
	switch {
	case !known:
		view.misplaced = fmt.Errorf("%w: the transaction cannot tell where the wrapper %T keeps its keys; "+
			"give it a method Unwrap() kv.KV, or begin the transaction on the Store of the table or queue", ErrInvalidArgument, root)
	case !serves:
		view.misplaced = fmt.Errorf("%w: the transaction belongs to another cluster than the table or queue", ErrInvalidArgument)
	}
	view.prefix = base + prefix
	view.store = view.prefix
	if strings.HasPrefix(t.prefix, t.inside) {
		view.inside = t.prefix
	}
	return &view
}

// within returns the transaction as s begins it. t comes from the store that s is a Sub of.
func (t *ReadTx) within(s *sub) *ReadTx {
	view := t.Sub(s.prefix)
	view.store = view.prefix
	view.parent = t
	view.parentStore = s.s
	return view
}

// locate returns the prefix that a result of unwrap has in the transaction's snapshot. The place of a
// wrapper is known if a Sub of it has begun the transaction, because the wrapper has then shown it.
func (t *ReadTx) locate(root KV) (prefix string, serves, known bool) {
	if from, ok := t.from.(storeMatcher); ok {
		if serves, known := from.Serves(root); known {
			return "", serves, true
		}
	}
	for ; t.parent != nil; t = t.parent {
		if store, below := unwrap(t.parentStore); below == "" && sameStore(store, root) {
			return t.parent.prefix, true, true
		}
	}
	return "", false, false
}

// alreadyAt reports whether the transaction can be taken to have the keys of Sub(wrapper, prefix),
// although the wrapper's place is unknown.
//
// A wrapper may change keys, so the store that it embeds is no reason to move the transaction. But if
// that store is elsewhere, the transaction has most likely not been begun through the wrapper.
func (t *ReadTx) alreadyAt(wrapper KV, prefix string) bool {
	var inner KV
	if _, ok := t.from.(storeMatcher); ok {
		var all []KV
		inner, all = storesIn(wrapper)
		if inner == nil && !t.mayComeFrom(all, maxWrappers) {
			return false
		}
	}
	if inner == nil {
		return prefix == "" || t.prefix == t.store+prefix
	}
	root, below := unwrap(inner)
	base, serves, known := t.locate(root)
	if !known {
		return t.alreadyAt(root, below+prefix)
	}
	place := base + below + prefix
	return serves && (place == t.store || place == t.prefix)
}

// maxWrappers ends the search if wrappers refer to each other.
const maxWrappers = 8

// mayComeFrom reports whether a wrapper with these stores can have begun the transaction. Whatever
// the wrapper does to keys, they stay inside each Sub behind it. It returns true if there are no stores.
func (t *ReadTx) mayComeFrom(stores []KV, wrappers int) bool {
	return len(stores) == 0 || wrappers == 0 || slices.ContainsFunc(stores, func(s KV) bool {
		root, below := unwrap(s)
		if base, serves, known := t.locate(root); known {
			return serves && strings.HasPrefix(t.prefix, base+below)
		}
		_, behind := storesIn(root)
		return strings.Contains(t.prefix, below) && t.mayComeFrom(behind, wrappers-1)
	})
}

func (t *ReadTx) checkKey(key string) error {
	if t.inside == "" {
		return t.check()
	}
	return t.checkRange(Key(key))
}

func (t *ReadTx) checkRange(r Range) error {
	if err := t.check(); err != nil || t.inside == "" || Prefix(t.inside).Covers(r.under(t.prefix)) {
		return err
	}
	return invalid("%v lies outside the Sub %q that has begun the transaction; begin it on a store that contains both", r.under(t.prefix), t.inside)
}
