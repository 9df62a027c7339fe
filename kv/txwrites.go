package kv

import (
	"math/rand/v2"
	"time"
)

// txWrite is the latest write of a transaction to one key.
type txWrite struct {
	value  []byte
	lease  LeaseID
	ttl    time.Duration
	delete bool
	// An increment has a delta in place of a value. Its lease and ttl apply only if it creates the key.
	// Pass a write to ReadTx.resolve before you read it.
	increment bool
	delta     int64
}

func (w *txWrite) item(key string) Item {
	return Item{Key: key, Value: append([]byte{}, w.value...), Lease: w.shownLease()}
}

// shownLease returns the lease that a read of the key shows. 0 would make a key permanent that the
// caller attaches to the lease of a TTL.
func (w *txWrite) shownLease() LeaseID {
	if w.ttl != 0 {
		return pendingLease
	}
	return w.lease
}

// writeSet holds the writes of a transaction. They are sorted only when a scan needs that.
type writeSet struct {
	byKey    map[string]txWrite
	tree     *writeTree
	unsorted map[string]struct{} // the keys whose latest write is not in tree; nil until sorted has been called
}

func (s *writeSet) put(key string, w txWrite) {
	s.byKey[key] = w
	if s.unsorted != nil {
		s.unsorted[key] = struct{}{}
	}
}

// sorted returns the writes in key order. Later writes do not change the result.
func (s *writeSet) sorted() *writeTree {
	if s.unsorted == nil {
		for key, w := range s.byKey {
			s.tree = s.tree.with(key, w)
		}
	} else if len(s.unsorted) == 0 {
		return s.tree
	}
	for key := range s.unsorted {
		s.tree = s.tree.with(key, s.byKey[key])
	}
	s.unsorted = map[string]struct{}{}
	return s.tree
}

// writeTree is an immutable treap: a binary search tree that random priorities keep balanced. A
// scan keeps the tree with which it began, while the body of its loop writes. nil is the empty
// tree.
type writeTree struct {
	key         string
	write       txWrite
	priority    uint32 // at least that of each child
	anySet      bool   // whether the tree has a write that is no deletion
	left, right *writeTree
}

// with returns a tree that also has the write. It copies only the path to the key.
func (t *writeTree) with(key string, w txWrite) *writeTree {
	if t == nil {
		return &writeTree{key: key, write: w, priority: rand.Uint32(), anySet: !w.delete}
	}
	node := new(*t)
	switch {
	case key < t.key:
		if node.left = t.left.with(key, w); node.left.priority > node.priority {
			top := node.left
			node.left = top.right
			top.right = node.summed()
			return top.summed()
		}
	case key > t.key:
		if node.right = t.right.with(key, w); node.right.priority > node.priority {
			top := node.right
			node.right = top.left
			top.left = node.summed()
			return top.summed()
		}
	default:
		node.write = w
	}
	return node.summed()
}

// summed sets anySet in a new node, and returns that node.
func (t *writeTree) summed() *writeTree {
	t.anySet = !t.write.delete || t.left.hasSet() || t.right.hasSet()
	return t
}

func (t *writeTree) hasSet() bool { return t != nil && t.anySet }

// has reports whether the tree sets or deletes key.
func (t *writeTree) has(key string) bool {
	for t != nil && t.key != key {
		if key < t.key {
			t = t.left
		} else {
			t = t.right
		}
	}
	return t != nil
}

// firstSet returns the first node in r that is no deletion, or the last if reverse is true. It
// returns nil if r has none.
func (t *writeTree) firstSet(r Range, reverse bool) *writeTree {
	switch {
	case !t.hasSet():
		return nil
	case t.key < r.from:
		return t.right.firstSet(r, reverse)
	case !r.Contains(t.key):
		return t.left.firstSet(r, reverse)
	}
	near, far := t.left, t.right
	if reverse {
		near, far = far, near
	}
	if found := near.firstSet(r, reverse); found != nil {
		return found
	}
	if !t.write.delete {
		return t
	}
	return far.firstSet(r, reverse)
}
