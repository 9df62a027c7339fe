package index

import "github.com/replkv/replkv/store/internal/row"

// gapNode is a node in a tree of empty key ranges. The tree is a treap: it is sorted by the bounds
// of the ranges, and balanced by random priorities. Each operation takes logarithmic time, which
// matters because the index is locked during it. The empty tree is nil.
type gapNode struct {
	gap
	left, right  *gapNode
	minUseful    *gapNode // the next gap to evict in this subtree
	priority     uint32   // at least as high as all priorities in the subtree
	commonPrefix int32    // caches gap.commonPrefixLen()
}

// lessUseful reports whether the gap t should be evicted before o. Of two gaps that save the same
// number of steps, the wider one stays.
func (t *gapNode) lessUseful(o *gapNode) bool {
	switch {
	case t.weight() != o.weight():
		return t.weight() < o.weight()
	case t.commonPrefix != o.commonPrefix:
		return t.commonPrefix > o.commonPrefix
	}
	return t.priority < o.priority
}

// update recomputes t.minUseful from the node's children, and returns the node.
func (t *gapNode) update() *gapNode {
	t.minUseful = t
	for _, side := range [...]*gapNode{t.left, t.right} {
		if side != nil && side.minUseful.lessUseful(t.minUseful) {
			t.minUseful = side.minUseful
		}
	}
	return t
}

// overlap returns the first gap that overlaps s, or the last one if reverse is true. It returns nil
// if there is none.
func (t *gapNode) overlap(s row.Span, reverse bool) (found *gapNode) {
	for t != nil {
		switch {
		case t.Upper <= s.Lower:
			t = t.right
		case t.Lower >= s.Upper:
			t = t.left
		case reverse:
			found, t = t, t.right
		default:
			found, t = t, t.left
		}
	}
	return found
}

// containing returns the gap that contains a user key, or nil.
func (t *gapNode) containing(key string) *gapNode {
	var last *gapNode // the last gap that begins at or before key
	for t != nil {
		if t.Lower[1:] > key {
			t = t.left
		} else {
			last, t = t, t.right
		}
	}
	if last == nil || (last.Upper != row.AllKeys.Upper && last.Upper[1:] <= key) {
		return nil
	}
	return last
}

// with returns the tree with a new node.
func (t *gapNode) with(n *gapNode) *gapNode {
	switch {
	case t == nil || n.priority > t.priority:
		n.left, n.right = t.split(n.Lower)
		return n.update()
	case n.Lower < t.Lower:
		t.left = t.left.with(n)
	default:
		t.right = t.right.with(n)
	}
	return t.update()
}

// without returns the tree without one of its nodes.
func (t *gapNode) without(n *gapNode) *gapNode {
	switch {
	case t == n:
		return t.left.join(t.right)
	case n.Lower < t.Lower:
		t.left = t.left.without(n)
	default:
		t.right = t.right.without(n)
	}
	return t.update()
}

// split divides the tree into the gaps that begin before row, and the others.
func (t *gapNode) split(row string) (before, after *gapNode) {
	switch {
	case t == nil:
		return nil, nil
	case t.Lower < row:
		t.right, after = t.right.split(row)
		return t.update(), after
	}
	before, t.left = t.left.split(row)
	return before, t.update()
}

// join returns one tree with the gaps of both. Those in t must come first.
func (t *gapNode) join(after *gapNode) *gapNode {
	switch {
	case t == nil:
		return after
	case after == nil:
		return t
	case t.priority > after.priority:
		t.right = t.right.join(after)
		return t.update()
	}
	after.left = t.join(after.left)
	return after.update()
}

// each calls fn with the gaps in order.
func (t *gapNode) each(fn func(*gap)) {
	for ; t != nil; t = t.right {
		t.left.each(fn)
		fn(&t.gap)
	}
}
