package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/replkv/replkv/kv"
)

// These belong to the stored format of package kv.
const (
	indexRoot = "_index/"
	listName  = "list"
	rowKeys   = "rows/"
	markKeys  = "marks/"
)

const stateReady = "ready"

type indexEntry struct {
	Name                 string
	Unique, Ready, Built bool
	Added                kv.Revision
}

type indexList struct {
	Indexes   []indexEntry
	CursorKey []byte
}

// tableOf returns the prefix of the table with this default IndexPrefix, or "" for another one.
func tableOf(indexPrefix string) string {
	if sub, prefix, ok := strings.Cut(indexPrefix, indexRoot); ok {
		return sub + prefix
	}
	return ""
}

// Listed returns the indexes in the list below an IndexPrefix. There are none if that key is
// missing, or is something else. Listed does not count their marks.
func Listed(ctx context.Context, s kv.KV, indexPrefix string, opts ...kv.GetOption) (all []Index, err error) {
	var list indexList
	if err := readJSON(ctx, s, indexPrefix+listName, &list, opts); err != nil || list.CursorKey == nil {
		return nil, err
	}
	for _, listed := range list.Indexes {
		x := Index{Table: tableOf(indexPrefix), IndexPrefix: indexPrefix, Name: listed.Name, Unique: listed.Unique, State: stateReady}
		if !listed.Ready {
			var state indexEntry
			err := readJSON(ctx, s, indexPrefix+"state/"+x.Name, &state, opts)
			x.State = "incomplete"
			if state.Built && state.Added == listed.Added {
				x.State = "lagging"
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
func readJSON[T any](ctx context.Context, s kv.KV, key string, v *T, opts []kv.GetOption) error {
	item, err := s.Get(ctx, key, opts...)
	if errors.Is(err, kv.ErrNotFound) {
		return nil
	}
	if decoded := new(T); err == nil && json.Unmarshal(item.Value, decoded) == nil {
		*v = *decoded
	}
	return err
}

// IndexPrefixes returns the default IndexPrefix of a table with this prefix, for each way to divide
// that into a Sub and a Prefix.
func IndexPrefixes(table string) (all []string) {
	for _, sub := range append([]string{""}, folders(table)...) {
		if sub != table {
			all = append(all, sub+indexRoot+table[len(sub):])
		}
	}
	return all
}
