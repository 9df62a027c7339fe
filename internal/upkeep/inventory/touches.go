package inventory

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/replkv/replkv/kv"
)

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

// Tables returns the sorted prefixes of the tables with indexes that have been touched. It finds
// those whose Prefix ends with a slash or a colon, and whose IndexPrefix is the default.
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
			f := finder{store: s, prefix: indexPrefix, onIndex: func(x Index) { tables = append(tables, x.Table) }}
			if err := f.run(ctx, indexPrefix); err != nil {
				return nil, err
			}
		}
	}
	slices.Sort(tables)
	return slices.Compact(tables), nil
}
