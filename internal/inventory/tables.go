package inventory

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/replkv/replkv/kv"
)

// maxDepth limits how many separators the prefix of a table can have.
const maxDepth = 8

// folders returns the beginnings of a key that end with a separator.
func folders(key string) (all []string) {
	for i := 0; i < len(key) && len(all) < maxDepth; i++ {
		if key[i] == '/' || key[i] == ':' {
			all = append(all, key[:i+1])
		}
	}
	return all
}

// tablePrefixes returns the folders of a key, and its first beginnings that end with another separator,
// as user_ does.
func tablePrefixes(key string) []string {
	all := folders(key)
	limit := len(all) + maxDepth/2
	for i := 0; i < len(key) && len(all) < limit; i++ {
		if strings.IndexByte("_-.#|", key[i]) >= 0 {
			all = append(all, key[:i+1])
		}
	}
	return all
}

// Table is a table that has a list of indexes. Its prefixes include that of its Sub.
type Table struct {
	Prefix      string
	IndexPrefix string
	Unique      bool // one of its indexes is
}

// ListKey returns the key of the table's list of indexes.
func (t Table) ListKey() string { return t.IndexPrefix + listName }

// IsListKey reports whether a key can be the list of a table with the default IndexPrefix.
func IsListKey(key string) bool { return strings.HasSuffix(key, listName) && tableOf(key) != "" }

// TableSearch finds the tables that a write affects. It finds only those whose IndexPrefix is the
// default, and whose list the caller may read.
type TableSearch struct {
	Store kv.KV
	// MayRead reports false for keys that the caller is known to be refused. The member would log
	// each refusal.
	MayRead func(kv.Range) bool
}

// Around returns the tables that have one of the keys as a record, or among the keys of their
// indexes. It finds those whose Prefix ends with a separator.
func (s TableSearch) Around(ctx context.Context, keys []string) ([]Table, error) {
	found, err := s.findLists(ctx, keys)
	var tables []Table
	for _, item := range found {
		var list indexList
		if json.Unmarshal(item.Value, &list) != nil || list.CursorKey == nil {
			continue
		}
		indexPrefix := strings.TrimSuffix(item.Key, listName)
		unique := slices.ContainsFunc(list.Indexes, func(x indexEntry) bool { return x.Unique })
		tables = append(tables, Table{Prefix: tableOf(indexPrefix), IndexPrefix: indexPrefix, Unique: unique})
	}
	return tables, err
}

const (
	// listsPerRead is how many keys one request asks for.
	listsPerRead = 500
	// listsPerRound limits the memory of a search. A nested key can belong to dozens of tables.
	listsPerRound = 64 * listsPerRead
	// concurrentReads is how many requests run at once.
	concurrentReads = 8
)

// findLists returns the lists of the tables around the keys.
func (s TableSearch) findLists(ctx context.Context, keys []string) (found []kv.Item, err error) {
	var refused []string // the shortest lists, from the first refusal on
	for lists := range s.possibleLists(keys) {
		if refused == nil {
			items, err := s.read(ctx, lists)
			if err == nil {
				found = append(found, items...)
				continue
			}
			if !errors.Is(err, kv.ErrPermissionDenied) {
				return nil, err
			}
		}
		refused = shortest(append(refused, lists...))
	}
	allowed, err := s.readAllowed(ctx, refused)
	return append(found, allowed...), err
}

// possibleLists yields the keys that the lists of the tables around the keys would have, about
// listsPerRound at a time.
func (s TableSearch) possibleLists(keys []string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		var lists []string
		seen := map[string]bool{}
		for _, key := range keys {
			for _, folder := range append(tablePrefixes(key), tablePrefixes(tableOf(key))...) {
				if !seen[folder] {
					seen[folder] = true
					lists = s.appendLists(lists, folder)
				}
			}
			if len(lists) >= listsPerRound {
				if !yield(lists) {
					return
				}
				lists = nil
			}
		}
		yield(lists)
	}
}

// appendLists appends the keys that the list of a table with this Prefix can have.
func (s TableSearch) appendLists(lists []string, table string) []string {
	for _, indexPrefix := range IndexPrefixes(table) {
		if key := indexPrefix + listName; s.MayRead(kv.Key(key)) {
			lists = append(lists, key)
		}
	}
	return lists
}

// read returns the lists that exist.
func (s TableSearch) read(ctx context.Context, lists []string) (found []kv.Item, err error) {
	for requests := range slices.Chunk(s.dropEmpty(ctx, lists), concurrentReads) {
		items := make([]map[string]kv.Item, len(requests))
		errs := make([]error, len(requests))
		var reading sync.WaitGroup
		for i, keys := range requests {
			reading.Go(func() { items[i], errs[i] = s.Store.GetMany(ctx, keys...) })
		}
		reading.Wait()
		if err := cmp.Or(errs...); err != nil {
			return nil, err
		}
		for _, byKey := range items {
			found = slices.AppendSeq(found, maps.Values(byKey))
		}
	}
	return found, nil
}

// dropEmpty divides lists into requests, and leaves out those whose whole range has no key. An
// import whose keys each have their own folder would otherwise read more keys than it writes.
func (s TableSearch) dropEmpty(ctx context.Context, lists []string) [][]string {
	slices.Sort(lists)
	requests := slices.Collect(slices.Chunk(lists, listsPerRead))
	if len(requests) < 2 {
		return requests
	}
	var needed, probed [][]string
	var probes kv.Txn
	for _, keys := range requests {
		op := kv.GetOp(kv.Between(keys[0], keys[len(keys)-1]+"\x00"))
		op.Limit = 1
		op.KeysOnly = true
		if !s.MayRead(op.Range) {
			needed = append(needed, keys)
			continue
		}
		probed = append(probed, keys)
		probes.Then = append(probes.Then, op)
	}
	res, err := s.Store.Txn(ctx, probes)
	if err != nil { // the requests report a cause that also applies to them
		return requests
	}
	for i, r := range res.Results {
		if len(r.Items) > 0 {
			needed = append(needed, probed[i])
		}
	}
	return needed
}

// maxSingleReads limits the refusals for a caller whose rights only the member knows.
const maxSingleReads = 32

// shortest returns the maxSingleReads shortest lists.
func shortest(lists []string) []string {
	slices.SortStableFunc(lists, func(a, b string) int { return cmp.Compare(len(a), len(b)) })
	return lists[:min(len(lists), maxSingleReads)]
}

// readAllowed reads the lists one by one, and leaves out those that the member refuses.
func (s TableSearch) readAllowed(ctx context.Context, lists []string) (found []kv.Item, err error) {
	for _, key := range lists {
		items, err := s.read(ctx, []string{key})
		if err != nil && !errors.Is(err, kv.ErrPermissionDenied) {
			return nil, err
		}
		found = append(found, items...)
	}
	return found, nil
}

// Below returns the tables whose Prefix begins with prefix, except those whose IndexPrefix does so
// too. A table may appear several times.
func (s TableSearch) Below(ctx context.Context, prefix string) (tables []Table, err error) {
	note := func(x Index) {
		tables = append(tables, Table{Prefix: x.Table, IndexPrefix: x.IndexPrefix, Unique: x.Unique})
	}
	for _, indexPrefix := range IndexPrefixes(prefix) {
		if !s.MayRead(kv.Prefix(indexPrefix)) {
			continue
		}
		f := finder{store: s.Store, prefix: indexPrefix, onIndex: note}
		if err := f.run(ctx, indexPrefix); err != nil && !errors.Is(err, kv.ErrPermissionDenied) {
			return nil, err
		}
	}
	return tables, nil
}
