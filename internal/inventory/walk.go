package inventory

import (
	"context"
	"strings"

	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
)

const (
	batchKeys = 1000
	// maxPostponements is how often a key can be postponed. Each postponement costs a few requests.
	maxPostponements = 3
	// maxSimilarFolders is how many large folders with the same first byte are postponed one by
	// one.
	maxSimilarFolders = 8
)

// part is a range of keys that a walk has yet to read.
type part struct {
	prefix    string // begins all keys of the part
	rest      kv.Range
	postponed int // how often
}

// visitor gets a batch of keys, in order. If it returns a prefix of the last key, the walk may skip
// the other keys with that prefix.
type visitor func(batch []kv.Item) (skip string, err error)

// walkTopFirst calls visit once for each key with one of the prefixes, except for keys that are
// created during the walk.
//
// The walk is breadth first, so that it sees the beginning of every top folder early. When a folder
// fills a whole batch, the walk postpones the rest of that folder. It does the same for a large
// number of folders or keys that begin with the same byte, such as a folder for each user.
func walkTopFirst(ctx context.Context, s kv.KV, prefixes []string, visit visitor) error {
	w := topFirst{store: s, visit: visit}
	for _, prefix := range prefixes {
		w.parts = append(w.parts, part{prefix: prefix, rest: kv.Prefix(prefix)})
	}
	for i := 0; i < len(w.parts); i++ { // read appends to w.parts
		if err := w.read(ctx, w.parts[i]); err != nil {
			return err
		}
	}
	return nil
}

type topFirst struct {
	store kv.KV
	visit visitor
	parts []part
	began kv.Revision // shared by all parts, so that writers cannot prolong the walk
}

// read visits or postpones all keys of p.
func (w *topFirst) read(ctx context.Context, p part) error {
	keys := kvimpl.NewKeyWalk(ctx, w.store, p.rest)
	keys.Began = w.began
	var largeFolders [256]int // by their first byte after p.prefix
	return keys.Each(batchKeys, func(batch []kv.Item) error {
		w.began = keys.Began
		skip, err := w.visit(batch)
		if err != nil {
			return err
		}
		if skip != "" {
			_, keys.Rest = divide(keys.Rest, skip)
		}
		shared := sharedPrefix(batch)[len(p.prefix):]
		if shared == "" || len(batch) < batchKeys || p.postponed == maxPostponements {
			return nil
		}
		group := shared[:1]
		if end := strings.IndexAny(shared, "/:"); end >= 0 && largeFolders[shared[0]] < maxSimilarFolders {
			largeFolders[shared[0]]++
			group = shared[:end+1]
		}
		later := part{prefix: p.prefix + group, postponed: p.postponed + 1}
		later.rest, keys.Rest = divide(keys.Rest, later.prefix)
		w.parts = append(w.parts, later)
		return nil
	})
}

// divide cuts r in two after the last possible key with a prefix. Either half may be empty.
func divide(r kv.Range, prefix string) (upTo, after kv.Range) {
	from, to, open := r.Bounds()
	_, end, endless := kv.Prefix(prefix).Bounds()
	if endless || (!open && end >= to) {
		return r, kv.Between(from, from)
	}
	end = max(end, from)
	if open {
		return r.Before(end), kv.From(end)
	}
	return r.Before(end), kv.Between(end, to)
}

// sharedPrefix returns the longest prefix of all keys in a batch.
func sharedPrefix(batch []kv.Item) string {
	first, last := batch[0].Key, batch[len(batch)-1].Key
	n := 0
	for n < len(first) && n < len(last) && first[n] == last[n] {
		n++
	}
	return first[:n]
}
