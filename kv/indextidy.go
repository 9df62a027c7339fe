package kv

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/walk"
)

// This file has the work that lookups do for an index that lags, so that the index becomes Ready
// without another Build.
//
// A lookup reads its answer first. It then takes one small step, and nothing depends on the success
// of that step. A step must fit into a short deadline, or the index would never become Ready. So it
// begins at the lookup's revision, which needs no quorum, and does not repeat work after a
// conflict.

const (
	// A lookup takes a step if it has met tidyMarks marks.
	tidyMarks = 32
	// Otherwise one lookup in tidyShare does, once the index has lagged for tidyRevisions. Only
	// such a step makes the index Ready. Doing that sooner would disturb the writers, which all
	// read the list.
	tidyShare     = 16
	tidyRevisions = 1000
	// tidyTime limits a step, and so does half of the time that the lookup has left.
	tidyTime = 250 * time.Millisecond
	// A step begins with batches whose reads take one round trip, so that it achieves something in
	// a short time.
	tidyRows      = 2 * tidyMarks
	tidyMarkBatch = fetchKeys/2 - 1 // each mark needs two keys, and so does the batch
	// A step whose first rows have taken less than quickRows sweeps batchKeys more.
	quickRows = 10 * time.Millisecond
)

// tidying has a tidiedIndex for each index on which a lookup in this process is taking a step.
// Concurrent steps would only repeat each other's writes. An IndexedTable is a plain value, and has
// no place for this.
var tidying sync.Map

type tidiedIndex struct {
	table string // the CursorKey, which is random
	name  string
}

// tidy takes a step if one is due. The search must have ended.
func (s *indexSearch[T]) tidy(ctx context.Context) {
	if !s.mayTidy || !s.index.lags {
		return
	}
	listed := *s.list.find(s.index.Name)
	mayFinish := s.tx.Revision()-listed.Added >= tidyRevisions && rand.IntN(tidyShare) == 0 // a mark may be stuck
	if len(s.marks) < tidyMarks && !mayFinish {
		return
	}
	index := tidiedIndex{string(s.list.CursorKey), s.index.Name}
	if _, busy := tidying.LoadOrStore(index, nil); busy {
		return
	}
	defer tidying.Delete(index)
	defer func() { _ = recover() }() // Values may panic for a record that has nothing to do with the lookup

	limit := tidyTime
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	at := NewReadTx(ctx, &pinned{s: s.table.Store, rev: s.tx.Revision()})
	state, err := s.table.storedState(at, listed)
	if err != nil {
		return
	}
	step := tidyStep[T]{table: s.table, index: enlisted[T]{s.index, state}, at: at}
	// Marks suggest that their writer is still running. Its next write would make the index lag for
	// another tidyRevisions.
	if done, err := step.take(ctx, s.marks); done && err == nil && mayFinish && len(s.marks) == 0 {
		s.table.finish(ctx, s.index, state.First)
	}
}

// tidyStep is the work of one lookup for an index that has been built.
type tidyStep[T any] struct {
	table IndexedTable[T]
	index enlisted[T]
	at    *ReadTx // reads at the lookup's revision
}

// take catches up with some of the marked records, and sweeps some rows. It returns true if it
// knows of no further work.
func (p tidyStep[T]) take(ctx context.Context, marks []string) (done bool, err error) {
	t := p.table
	var flag Item
	var copies []string
	for item, err := range p.at.Scan(Prefix(t.stalePrefix(p.index.Name)), KeysOnly(), Limit(tidyRows)) {
		if err != nil {
			return false, err
		}
		if item.Key == t.sweepFlag(p.index.Name) {
			flag = item
		} else {
			copies = append(copies, item.Key)
		}
	}
	some := someMarks(marks)
	marksDone, err := p.catchUp(ctx, t.markPrefix(p.index.Name), some)
	if err != nil {
		return false, err
	}
	copiesDone, err := p.catchUp(ctx, t.stalePrefix(p.index.Name), copies)
	if err != nil {
		return false, err
	}
	swept := flag.Key == ""
	if !swept {
		// Each mark can add an obsolete row, so the sweep must be faster than the writers.
		swept, err = p.sweep(ctx, flag, 2*len(some))
	}
	return marksDone && len(some) == len(marks) && copiesDone && swept, err
}

// someMarks returns the marks for one step. Each lookup reads all marked records. With a fixed
// number, frequent writers could outrun rare lookups, until each lookup read the whole table. The
// place is random, because marks may be stuck.
func someMarks(marks []string) []string {
	n := min(max(batchKeys, len(marks)/2), len(marks))
	return marks[rand.IntN(len(marks)-n+1):][:n]
}

// catchUp tries once to catch up with the records that have these marks or stale copies. It returns
// true if all of that worked.
func (p tidyStep[T]) catchUp(ctx context.Context, prefix string, notes []string) (done bool, err error) {
	done = true
	stale := p.table.stalePrefix(p.index.Name)
	for batch := range slices.Chunk(notes, tidyMarkBatch) {
		err := walk.Divide(batch, fewerMayFit, func(keys []string) error {
			job := p.table.catchUpJob(p.index.boundIndex, p.index.First, prefix)
			for _, key := range keys {
				job.shared = append(job.shared, stale+key[len(prefix):])
			}
			problems, left, err := job.once(ctx, p.at.Revision(), keys)
			if len(keys) == 1 && errors.Is(err, ErrTooLarge) { // the record has values that do not fit into the index
				left, err = keys, nil
			}
			done = done && len(problems) == 0 && len(left) == 0
			return err
		})
		if err != nil {
			return false, err
		}
	}
	return done, nil
}

// fewerMayFit reports whether a step should divide its keys. After a conflict, another lookup tries
// again.
func fewerMayFit(err error) bool {
	return blamesWrites(err) && !errors.Is(err, ErrConflict) && !errors.Is(err, ErrPermissionDenied)
}
