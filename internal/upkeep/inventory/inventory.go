// Package inventory recognizes queues and indexed tables by their keys, for the command and the status page.
package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/replkv/replkv/internal/base/keywalk"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// Queue is a queue that has jobs or workers.
type Queue struct {
	Prefix  string `json:"prefix"`
	Ready   int64  `json:"ready"`
	Delayed int64  `json:"delayed"`
	Running int64  `json:"running"`
	Dead    int64  `json:"dead"`
}

// Index is an index in a table's list.
type Index struct {
	Table       string `json:"table,omitempty"` // the prefix of the records; "" unless IndexPrefix is the default
	IndexPrefix string `json:"indexPrefix"`
	Name        string `json:"name"`
	Unique      bool   `json:"unique"`
	State       string `json:"state"` // "ready", "lagging" or "incomplete"
	Marks       int64  `json:"marks"` // records from programs that do not declare it
}

// These belong to the stored formats of the packages kv and queue.
const indexRoot, listName = "_index/", "list"

var queueKey = regexp.MustCompile(`(?:(?:dead|values|running/[0-9a-f]{16}|waiting/(?:ready|delayed)/[0-9T.]{25})/[0-9A-Z]{26}|workers/[0-9a-f]{16})$`)

// alike matches the beginning that a job's key shares with those of many other jobs. Queues skips no more than that,
// because another queue may be below the same prefix.
var alike = regexp.MustCompile(`^(?:(?:dead|values)/.|waiting/[a-z]+/.)`)

// OfQueue reports whether a key has the form of one that a queue writes for a job or a worker.
func OfQueue(key string) bool { return queueKey.MatchString(key) }

// walk calls visit for the keys in r, except those that are created meanwhile. If visit returns a prefix, walk skips the other keys with it.
func walk(ctx context.Context, s kv.KV, r kv.Range, visit func(key string) (skip string, err error)) error {
	w := keywalk.New(ctx, s, r)
	return w.Each(1000, func(items []kv.Item) error {
		for _, item := range items {
			if !r.Contains(item.Key) {
				continue
			}
			skip, err := visit(item.Key)
			if err != nil {
				return err
			}
			if skip != "" {
				last := skip + strings.Repeat("\xff", 8)
				r = r.After(last)
				w.Rest = w.Rest.After(last)
			}
		}
		return nil
	})
}

// Queues returns the queues whose keys begin with prefix, sorted by their prefixes. It reads all other keys there.
func Queues(ctx context.Context, s kv.Store, prefix string) (all []Queue, err error) {
	found := map[string]bool{}
	err = walk(ctx, s, kv.Prefix(prefix), func(key string) (skip string, err error) {
		at := queueKey.FindStringIndex(key)
		if at == nil || at[0] == 0 {
			return "", nil
		}
		name := key[:at[0]]
		if !found[name] {
			var c queue.Counts
			c, err = queue.Queue[struct{}]{Store: s, Prefix: name}.Counts(ctx)
			found[name], all = true, append(all, Queue{name, c.Ready, c.Delayed, c.Running, c.Dead})
		}
		if like := alike.FindString(key[at[0]:]); like != "" {
			skip = name + like
		}
		return skip, err
	})
	slices.SortFunc(all, func(a, b Queue) int { return strings.Compare(a.Prefix, b.Prefix) })
	return all, err
}

// Indexes returns the indexes whose keys, or whose tables' keys, begin with prefix. It reads all other keys there.
func Indexes(ctx context.Context, s kv.KV, prefix string) ([]Index, error) {
	all, err := indexesBelow(ctx, s, prefix)
	if err != nil || strings.HasPrefix(indexRoot+prefix, prefix) {
		return all, err
	}
	outside, err := indexesBelow(ctx, s, indexRoot+prefix)
	return append(outside, all...), err
}

func indexesBelow(ctx context.Context, s kv.KV, prefix string) (all []Index, err error) {
	err = walk(ctx, s, kv.Prefix(prefix), func(key string) (string, error) {
		if indexPrefix, ok := strings.CutSuffix(key, listName); ok {
			listed, err := Listed(ctx, s, indexPrefix)
			all = append(all, listed...)
			return "", err
		}
		if len(all) > 0 && strings.HasPrefix(key, all[len(all)-1].IndexPrefix+"rows/") {
			return all[len(all)-1].IndexPrefix + "rows/", nil
		}
		return "", nil
	})
	return all, err
}

// Listed returns the indexes in the list below an IndexPrefix. There are none if that key is missing, or is something else.
func Listed(ctx context.Context, s kv.KV, indexPrefix string) (all []Index, err error) {
	type entry struct {
		Name                 string
		Unique, Ready, Built bool
		Added                kv.Revision
	}
	var list struct {
		Indexes   []entry
		CursorKey []byte
	}
	if err := readJSON(ctx, s, indexPrefix+listName, &list); err != nil || list.CursorKey == nil {
		return nil, err
	}
	table := ""
	if sub, prefix, ok := strings.Cut(indexPrefix, indexRoot); ok {
		table = sub + prefix
	}
	for _, listed := range list.Indexes {
		x := Index{Table: table, IndexPrefix: indexPrefix, Name: listed.Name, Unique: listed.Unique, State: "ready"}
		if !listed.Ready {
			var state entry
			err := readJSON(ctx, s, indexPrefix+"state/"+x.Name, &state)
			x.State = "incomplete"
			if state.Built && state.Added == listed.Added {
				x.State = "lagging"
			}
			if err == nil {
				x.Marks, err = s.Count(ctx, kv.Prefix(indexPrefix+"marks/"+x.Name+"/"))
			}
			if err != nil {
				return nil, err
			}
		}
		all = append(all, x)
	}
	return all, nil
}

// readJSON leaves v alone if the key is missing or has other content.
func readJSON[T any](ctx context.Context, s kv.KV, key string, v *T) error {
	item, err := s.Get(ctx, key)
	if errors.Is(err, kv.ErrNotFound) {
		return nil
	}
	if decoded := new(T); err == nil && json.Unmarshal(item.Value, decoded) == nil {
		*v = *decoded
	}
	return err
}

// IndexPrefixes returns the default IndexPrefix of a table with this prefix, for each way to divide that into a Sub and a Prefix.
func IndexPrefixes(table string) (all []string) {
	for _, sub := range append([]string{""}, folders(table)...) {
		if sub != table {
			all = append(all, sub+indexRoot+table[len(sub):])
		}
	}
	return all
}

// maxDepth and maxFolders limit the work of a Touches.
const maxDepth, maxFolders = 8, 10_000

// folders returns the beginnings of a key that end with a separator.
func folders(key string) (all []string) {
	for i := 0; i < len(key) && len(all) < maxDepth; i++ {
		if key[i] == '/' || key[i] == ':' {
			all = append(all, key[:i+1])
		}
	}
	return all
}

// Touches collects keys that are written without regard to indexes. Its zero value is empty.
type Touches struct {
	folders map[string]bool
	below   []string
}

// Add notes a key.
func (t *Touches) Add(key string) {
	if t.folders == nil {
		t.folders = map[string]bool{}
	}
	for depth, folder := range folders(key) {
		if len(t.folders) < maxFolders || (depth == 0 && len(t.folders) < 2*maxFolders) {
			t.folders[folder] = true
		}
	}
}

// AddPrefix notes all keys with a prefix.
func (t *Touches) AddPrefix(prefix string) {
	t.Add(prefix)
	t.below = append(t.below, prefix)
}

// Tables returns the sorted prefixes of the tables with indexes that have been touched. It finds those whose Prefix ends with a
// slash or a colon, and whose IndexPrefix is the default.
func (t *Touches) Tables(ctx context.Context, s kv.KV) (tables []string, err error) {
	var lists []string
	for folder := range t.folders {
		for _, indexPrefix := range IndexPrefixes(folder) {
			lists = append(lists, indexPrefix+listName)
		}
	}
	note := func(indexes []Index, err error) error {
		for _, x := range indexes {
			tables = append(tables, x.Table)
		}
		return err
	}
	for keys := range slices.Chunk(lists, 500) {
		found, err := s.GetMany(ctx, keys...)
		for key := range found {
			err = errors.Join(err, note(Listed(ctx, s, strings.TrimSuffix(key, listName))))
		}
		if err != nil {
			return nil, err
		}
	}
	for _, prefix := range t.below {
		for _, indexPrefix := range IndexPrefixes(prefix) {
			if err := note(indexesBelow(ctx, s, indexPrefix)); err != nil {
				return nil, err
			}
		}
	}
	slices.Sort(tables)
	return slices.Compact(tables), nil
}
