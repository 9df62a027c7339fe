// Package inventory recognizes queues and indexed tables by their keys. The store keeps no list of
// them, because they are only conventions of packages queue and kv. The command and the status page
// call it to list them, and to explain a key. It only reads, and works on any kv.KV.
package inventory

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/replkv/replkv/kv"
)

// Queue is a queue that has jobs, workers or pauses.
type Queue struct {
	Prefix  string `json:"prefix"`
	Ready   int64  `json:"ready"`
	Delayed int64  `json:"delayed"`
	Running int64  `json:"running"`
	Dead    int64  `json:"dead"`
	Counted bool   `json:"-"` // false if the search ended before the jobs were counted

	Paused       bool     `json:"paused,omitempty"`
	PausedGroups []string `json:"pausedGroups,omitempty"` // their keys
}

// Index is an index in a table's list.
type Index struct {
	Table       string `json:"table,omitempty"` // the prefix of the records; "" unless IndexPrefix is the default
	IndexPrefix string `json:"indexPrefix"`
	Name        string `json:"name"`
	Unique      bool   `json:"unique"`
	State       string `json:"state"` // "ready", "lagging" or "incomplete"
	Marks       int64  `json:"marks"` // records from programs that do not declare it
	Counted     bool   `json:"-"`     // false if the search ended before the marks were counted
}

// Search finds the queues and indexes whose keys begin with Prefix, and the indexes of tables whose
// keys do. It has to read all other keys there, but begins with the top folders.
type Search struct {
	Prefix          string
	Queues, Indexes bool // what to find
	// Progress, if set, is called after each batch of keys, with the names found so far.
	Progress func(names []string)
	// Hide, if set, reports whether the search must ignore a key.
	Hide func(key string) bool
}

// Result is what a Search has found.
type Result struct {
	Queues   []Queue // sorted by their prefixes
	Indexes  []Index // in the order of their keys, beginning with those outside the Prefix
	Complete bool    // nothing is missing from the lists, although counts may be
}

// Run searches s. If it fails, or ctx is done, it returns the error with what it has found so far.
// Counting runs beside the search, so that a large queue does not hide the others.
func (o Search) Run(ctx context.Context, s kv.Store) (Result, error) {
	counters := newTasks(ctx)
	var queues []*Queue
	var indexes []*Index
	var names []string
	f := finder{store: s, prefix: o.Prefix, hide: o.Hide}
	prefixes := []string{o.Prefix}
	if o.Queues {
		f.onQueue = func(prefix string) {
			q := &Queue{Prefix: prefix}
			queues = append(queues, q)
			names = append(names, prefix)
			counters.add(func(ctx context.Context) (err error) {
				*q, err = Describe(ctx, s, prefix, o.Hide)
				return err
			})
		}
	}
	if o.Indexes {
		f.onIndex = func(x Index) {
			indexes = append(indexes, &x)
			names = append(names, cmp.Or(x.Table, x.IndexPrefix)+" "+x.Name)
			x.Counted = x.State == stateReady // such an index has no marks
			if !x.Counted {
				counters.add(func(ctx context.Context) error { return x.count(ctx, s) })
			}
		}
		if outside := indexRoot + o.Prefix; !strings.HasPrefix(outside, o.Prefix) {
			prefixes = []string{outside, o.Prefix}
		}
	}
	if o.Progress != nil {
		f.onBatch = func() { o.Progress(names) }
	}
	err := f.run(counters.ctx, prefixes...)
	found := Result{Complete: err == nil}
	err = counters.wait(err)
	for _, q := range queues {
		found.Queues = append(found.Queues, *q)
	}
	for _, x := range indexes {
		found.Indexes = append(found.Indexes, *x)
	}
	found.sort(o.Prefix)
	return found, err
}

func (r Result) sort(prefix string) {
	slices.SortFunc(r.Queues, func(a, b Queue) int { return strings.Compare(a.Prefix, b.Prefix) })
	slices.SortStableFunc(r.Indexes, func(a, b Index) int {
		listA, listB := a.IndexPrefix+listName, b.IndexPrefix+listName
		switch insideA := strings.HasPrefix(listA, prefix); {
		case insideA == strings.HasPrefix(listB, prefix):
			return strings.Compare(listA, listB)
		case insideA:
			return 1
		}
		return -1
	})
}

func (x *Index) count(ctx context.Context, s kv.KV) (err error) {
	x.Marks, err = s.Count(ctx, kv.Prefix(x.IndexPrefix+markKeys+x.Name+"/"))
	x.Counted = err == nil
	return err
}
