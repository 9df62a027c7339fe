package inventory

import (
	"context"
	"slices"
	"strings"

	"github.com/replkv/replkv/kv"
)

// finder recognizes queues and indexes among the keys of a walk, and decides which keys to skip.
type finder struct {
	store   kv.KV
	prefix  string              // a queue is found only by its keys with this prefix
	onQueue func(prefix string) // nil if queues are not wanted
	onIndex func(Index)         // nil if indexes are not wanted
	onBatch func()              // may be nil
	hide    func(string) bool   // may be nil

	reported map[string]bool // the prefixes that onQueue has got
}

// run searches the keys with the given prefixes, which must not overlap.
func (f *finder) run(ctx context.Context, prefixes ...string) error {
	f.reported = map[string]bool{}
	return walkTopFirst(ctx, f.store, prefixes, func(batch []kv.Item) (skip string, err error) {
		for _, item := range batch {
			if f.hide != nil && f.hide(item.Key) {
				continue
			}
			f.noteQueue(item.Key)
			if err := f.noteIndexes(ctx, item); err != nil {
				return "", err
			}
		}
		if f.onBatch != nil {
			f.onBatch()
		}
		// A table may be among the jobs of a queue, and a queue may be among the rows of an index.
		switch {
		case len(batch) < batchKeys:
		case f.onIndex == nil:
			return f.similarJobs(batch[len(batch)-1].Key), nil
		case f.onQueue == nil:
			return f.rowsAround(ctx, sharedPrefix(batch), prefixes)
		}
		return "", nil
	})
}

func (f *finder) noteQueue(key string) {
	prefix, kind := SplitQueueKey(key)
	if prefix == "" || kind == hintKeys || !strings.HasPrefix(key, f.prefix) {
		return
	}
	if f.onQueue != nil && !f.reported[prefix] {
		f.reported[prefix] = true
		f.onQueue(prefix)
	}
}

func (f *finder) noteIndexes(ctx context.Context, item kv.Item) error {
	indexPrefix, ok := strings.CutSuffix(item.Key, listName)
	if !ok || f.onIndex == nil {
		return nil
	}
	// AtLeast saves a round trip to the leader for each key that merely ends like a list.
	listed, err := Listed(ctx, f.store, indexPrefix, kv.AtLeast(item.ModRevision))
	for _, x := range listed {
		f.onIndex(x)
	}
	return err
}

// similarJobs returns the beginning that a job's key shares with those of many other jobs, or "".
// The walk must skip no more than that, because another queue may be below the same prefix.
func (f *finder) similarJobs(key string) string {
	prefix, kind := SplitQueueKey(key)
	if !f.reported[prefix] || kind == runningKeys || kind == workerKeys || kind == hintKeys || kind == PausedKeys {
		return ""
	}
	return key[:len(prefix)+len(kind)+1]
}

// rowsAround returns the prefix of an index's rows if folder is among them, and otherwise "".
// It reads no key outside the searched prefixes, because the caller may lack the right to do so.
func (f *finder) rowsAround(ctx context.Context, folder string, searched []string) (string, error) {
	for end := range len(folder) {
		indexPrefix := folder[:end]
		inside := func(prefix string) bool { return strings.HasPrefix(indexPrefix, prefix) }
		if !strings.HasPrefix(folder[end:], rowKeys) || !slices.ContainsFunc(searched, inside) {
			continue
		}
		listed, err := Listed(ctx, f.store, indexPrefix)
		if err != nil {
			return "", err
		}
		for _, x := range listed {
			if rows := indexPrefix + rowKeys + x.Name + "/"; strings.HasPrefix(folder, rows) {
				return rows, nil
			}
		}
	}
	return "", nil
}
