package kv

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
)

// ListEntry is a key, or a group of keys, that List has found.
type ListEntry struct {
	// Item has only its Key if Group is set. That is the common prefix of the group, and ends with
	// the delimiter.
	Item
	Group bool
}

// A page of List has listWaste keys for each entry that the page before it has finished, within
// these limits. So large groups are skipped, and small ones are read through.
const minListPage, maxListPage, listWaste = 2, 1000, 8

// List yields the keys that begin with prefix, as a file system lists a directory, or S3 a bucket.
// Keys that contain the delimiter after the prefix form a group, which is yielded once. So "a/b",
// "a/c/d" and "a/c/e" give the key "a/b" and the group "a/c/" for the prefix "a/" and the delimiter
// "/". Without a delimiter, there are no groups.
//
// The entries are in key order, and all are read at one revision. The cost follows their number,
// and not the size of the groups. The options are those of Scan, and Limit counts entries.
func List(ctx context.Context, s KV, prefix, delimiter string, opts ...ScanOption) iter.Seq2[ListEntry, error] {
	o := scanOptions(opts)
	return func(yield func(ListEntry, error) bool) {
		if o.Limit < 0 {
			yield(ListEntry{}, notDone("List", fmt.Errorf("%w: limit %d is negative", ErrInvalidArgument, o.Limit)))
			return
		}
		rest := Prefix(prefix)
		var rev Revision
		yielded := 0
		for page := listWaste; ; {
			var read, finished int
			var group string
			next := listPage{o.ReadOptions, page, &rev}
			if rev != 0 { // behind a proxy, the next member may be behind
				next.read = ReadOptions{Revision: rev, AtLeast: rev}
			}
			for item, err := range s.Scan(ctx, rest, append(slices.Clone(opts), next)...) {
				if err != nil {
					yield(ListEntry{}, err)
					return
				}
				read++
				if group != "" && strings.HasPrefix(item.Key, group) {
					continue
				}
				e := entryOf(item, prefix, delimiter)
				finished++
				if e.Group {
					group = e.Key
				}
				if o.ReadAt != nil {
					*o.ReadAt = rev
				}
				yielded++
				if !yield(e, nil) || yielded == o.Limit {
					return
				}
				var more bool
				if rest, more = rest.following(e, o.Reverse); !more {
					return
				}
			}
			if o.ReadAt != nil {
				*o.ReadAt = rev
			}
			if read < page {
				return
			}
			page = min(max(listWaste*(finished-1), minListPage), maxListPage)
		}
	}
}

// listPage overrides the caller's options for one page.
type listPage struct {
	read  ReadOptions
	limit int
	at    *Revision
}

func (p listPage) ApplyScan(o *ScanOptions) {
	o.ReadOptions = p.read
	o.Limit = p.limit
	o.ReadAt = p.at
}

func entryOf(item Item, prefix, delimiter string) ListEntry {
	i := strings.Index(item.Key[len(prefix):], delimiter)
	if i < 0 || delimiter == "" {
		return ListEntry{Item: item}
	}
	return ListEntry{Item{Key: item.Key[:len(prefix)+i+len(delimiter)]}, true}
}

// following returns the part of r that follows an entry. more is false if there is none.
func (r Range) following(e ListEntry, reverse bool) (rest Range, more bool) {
	if reverse || !e.Group {
		return r.beyond(e.Key, reverse), true
	}
	r.from, more = prefixEnd(e.Key)
	return r, more && (r.open || r.from < r.to)
}
