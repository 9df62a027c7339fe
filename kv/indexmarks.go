package kv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/replkv/replkv/internal/base/sealed"
)

// This file lets a program write to a table although it does not declare one of the listed indexes.
// It leaves notes for the programs that do, in the transaction of the write. These keys are below
// IndexPrefix:
//
//	marks/NAME/KEY    the record may lack its rows; has the record's lease
//	stale/NAME/       the sweep flag: the index may have obsolete rows; see indexsweep.go
//	stale/NAME/KEY    a stale copy: the record as it was when it got its rows; see indexcopies.go
//	sweep/NAME        the sweepProgress
//	state/NAME        the indexState
//	rows/NAME/\x00    the tripwire
//
// Invariant: an index whose marks matter is not Ready. The library of v0.1.0 ignores marks, and
// relies on that. Its Build would make the index Ready although it has passed a record before that
// was marked. But it begins by deleting the tripwire, which is no valid row. A writer that misses
// the tripwire changes Added, and that makes such a Build fail.

// indexState is what is known about an index besides its entry in the list, because v0.1.0 drops
// unknown fields there.
type indexState struct {
	Added Revision `json:"added"` // as in the list; otherwise the state is that of an index that was dropped
	First Revision `json:"first"` // what Added was when the index was added
	// Built is true if all records without a mark have their rows. Enforced is true if marks are
	// refused.
	Built    bool `json:"built"`
	Enforced bool `json:"enforced"`
}

func (t IndexedTable[T]) stateKey(name string) string { return t.indexPrefix() + "state/" + name }
func (t IndexedTable[T]) markPrefix(name string) string {
	return t.indexPrefix() + "marks/" + name + "/"
}
func (t IndexedTable[T]) stalePrefix(name string) string {
	return t.indexPrefix() + "stale/" + name + "/"
}
func (t IndexedTable[T]) tripwire(name string) string { return t.rowPrefix(name) + "\x00" }

// readState leaves First unset for an index that is Ready, which saves a read.
func (t IndexedTable[T]) readState(tx txReader, x listedIndex) (indexState, error) {
	if x.Ready {
		return indexState{Built: true, Enforced: x.Unique}, nil
	}
	return t.storedState(tx, x)
}

func (t IndexedTable[T]) storedState(tx txReader, x listedIndex) (s indexState, err error) {
	item, err := optional(tx.Get(t.stateKey(x.Name)))
	if json.Unmarshal(item.Value, &s) != nil || s.Added != x.Added {
		s = indexState{Added: x.Added, First: x.Added}
	}
	s.Built = s.Built || x.Ready
	return s, err
}

func (t IndexedTable[T]) writeState(tx *Tx, name string, s indexState) error {
	raw, _ := json.Marshal(s) // cannot fail for numbers
	return tx.Set(t.stateKey(name), raw)
}

// mark notes for the index x of the list l that a write replaces old, which may be the zero Item.
func (t IndexedTable[T]) mark(tx *Tx, l *indexList, x *listedIndex, w *recordWrite[T], old Item, lease SetOption) error {
	if err := t.lag(tx, l, x); err != nil {
		return err
	}
	if old.Key != "" {
		if err := t.abandonRows(tx, x.Name, old, w); err != nil {
			return err
		}
	}
	key := t.markPrefix(x.Name) + w.key
	if w.delete {
		return tx.Delete(key)
	}
	return tx.Set(key, nil, lease)
}

// abandonRows leaves the rows of old to a sweep.
func (t IndexedTable[T]) abandonRows(tx *Tx, name string, old Item, w *recordWrite[T]) error {
	if w.mode == noSpace {
		if mark, err := optional(tx.Get(t.markPrefix(name) + old.Key)); err != nil || mark.Key != "" {
			return err
		}
	}
	if err := tx.Set(t.sweepFlag(name), nil); err != nil {
		return err
	}
	if w.mode == noSpace { // a copy without a mark is rare, and each further key counts against MaxTxnOps
		return nil
	}
	// Only a write of the record creates a copy, so tx need not spend a step on its absence.
	stale, err := optional(snapshotTx{&tx.ReadTx}.Get(t.stalePrefix(name) + old.Key))
	if err != nil || stale.Key == "" {
		return err
	}
	w.staleCopy = &staleCopy{index: name, item: stale}
	return tx.Delete(stale.Key)
}

// lag prepares an index for marks.
func (t IndexedTable[T]) lag(tx *Tx, l *indexList, x *listedIndex) error {
	wire, err := optional(tx.Get(t.tripwire(x.Name)))
	if err != nil || (wire.Key != "" && !x.Ready) {
		return err
	}
	state, err := t.storedState(tx, *x)
	if err != nil {
		return err
	}
	x.Ready = false
	x.Added = tx.Revision()
	state.Added = tx.Revision()
	return errors.Join(t.writeList(tx, l), t.writeState(tx, x.Name, state), tx.Set(t.tripwire(x.Name), nil))
}

// noted reports whether a record has a mark or a stale copy.
func (t IndexedTable[T]) noted(tx txReader, x boundIndex[T], record string) (bool, error) {
	for _, prefix := range []string{t.markPrefix(x.Name), t.stalePrefix(x.Name)} {
		if item, err := optional(tx.Get(prefix + record)); err != nil || item.Key != "" {
			return err == nil, err
		}
	}
	return false, nil
}

// unmark returns the keys that are obsolete once a record has the rows that are wanted. If it
// cannot decrypt the stale copy, it leaves the copy's rows to sweep. Without space for the flag, the
// copy stays.
func (t IndexedTable[T]) unmark(tx *Tx, x boundIndex[T], record string, wanted []indexRow, mode deletionMode) (obsolete []string, err error) {
	stale, err := optional(tx.Get(t.stalePrefix(x.Name) + record))
	switch {
	case err != nil || stale.Key == "":
	case !t.needsOtherKeys(stale):
		obsolete, err = t.obsoleteRows(tx, []boundIndex[T]{x}, Item{Key: record, Value: stale.Value}, wanted)
		obsolete = append(obsolete, stale.Key)
	case mode != noSpace:
		err = tx.Set(t.sweepFlag(x.Name), nil)
		obsolete = []string{stale.Key}
	}
	return append(obsolete, t.markPrefix(x.Name)+record), err
}

// needsOtherKeys reports whether the Codec lacks the key of a stale copy. Like oldValues, it allows
// that the Codec panics.
func (t IndexedTable[T]) needsOtherKeys(stale Item) bool {
	defer func() { _ = recover() }()
	_, err := t.records().Decode(stale, nil)
	return sealed.NeedsOtherKeys(err)
}

// catchUp gives a marked record its rows. It reports a problem, and leaves the mark, if that is
// impossible.
func (t IndexedTable[T]) catchUp(tx *Tx, x boundIndex[T], record string) (problem, err error) {
	item, err := optional(tx.Sub(t.Prefix).Get(record))
	if err != nil {
		return nil, err
	}
	var wanted []indexRow
	if item.Key != "" {
		e, problem := t.records().Decode(item, nil)
		if problem != nil {
			return problem, nil
		}
		wanted, err = t.neededRows(tx, []boundIndex[T]{x}, record, e.Value)
	}
	if isDuplicate(err) {
		return err, nil
	}
	var obsolete []string
	if err == nil {
		obsolete, err = t.unmark(tx, x, record, wanted, hasSpace)
	}
	if err != nil {
		return nil, err
	}
	return nil, changeRows(tx, record, wanted, WithLease(item.Lease), obsolete, nil)
}

// catchUpJob returns the job that catches up with the records whose marks or stale copies are below
// prefix.
func (t IndexedTable[T]) catchUpJob(x boundIndex[T], first Revision, prefix string) batchJob[error] {
	job := batchJob[error]{store: t.Store, shared: []string{t.listKey(), t.stateKey(x.Name)}}
	job.subject = func(key string) string { return t.Prefix + key[len(prefix):] }
	job.do = func(tx *Tx, keys []string) (problems []error, err error) {
		_, _, err = t.stillListed(tx, x.Name, first)
		for i := 0; i < len(keys) && err == nil; i++ {
			var problem error
			if problem, err = t.catchUp(tx, x, keys[i][len(prefix):]); problem != nil {
				problems = append(problems, problem)
			}
		}
		return problems, err
	}
	return job
}

// catchUpKeys catches up with the records that have these marks or stale copies.
func (t IndexedTable[T]) catchUpKeys(ctx context.Context, x boundIndex[T], first Revision, prefix string, keys []string) (problems []error, err error) {
	problems, err = t.catchUpJob(x, first, prefix).run(ctx, keys)
	if len(keys) == 1 && errors.Is(err, ErrTooLarge) { // the record has values that do not fit into the index
		return []error{err}, nil
	}
	return problems, err
}

// catchUpAll visits each mark once. It returns the first problem that it has met; duplicates come
// first. It leaves later marks, and those of records that are marked again during each attempt.
func (t IndexedTable[T]) catchUpAll(ctx context.Context, x boundIndex[T], first Revision) (problem, err error) {
	for _, prefix := range []string{t.markPrefix(x.Name), t.stalePrefix(x.Name)} {
		err := inBatches(ctx, t.Store, All().under(prefix), fromNow, func(keys []string) error {
			problems, err := t.catchUpKeys(ctx, x, first, prefix, keys)
			for i := 0; i < len(problems) && err == nil; i++ {
				problem = worse(problem, problems[i])
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return problem, nil
}

// worse returns the problem that Build reports.
func worse(earlier, later error) error {
	if earlier == nil || (!isDuplicate(earlier) && isDuplicate(later)) {
		return later
	}
	return earlier
}

func isDuplicate(err error) bool {
	_, is := errors.AsType[*UniqueError](err)
	return is
}

// markedRows returns the rows within r that the marked records lack, sorted, and the keys of all
// marks.
func (s *indexSearch[T]) markedRows() (rows []Item, marks []string, err error) {
	prefix := s.table.markPrefix(s.index.Name)
	var records []string
	for mark, err := range s.tx.Scan(Prefix(prefix), KeysOnly()) {
		if err != nil {
			return nil, nil, err
		}
		marks = append(marks, mark.Key)
		records = append(records, s.table.Prefix+mark.Key[len(prefix):])
	}
	for keys := range slices.Chunk(records, searchRows) {
		if err := s.fetch(keys); err != nil {
			return nil, nil, err
		}
		for _, key := range keys {
			if err := s.advance(); err != nil {
				return nil, nil, err
			}
			item, err := optional(peek(s.tx, key))
			if err != nil {
				return nil, nil, err
			}
			e, err := s.table.records().Decode(item, nil)
			if sealed.Refused(err) && item.Key != "" { // the record may have the value, and must not seem to be missing
				return nil, nil, err
			} else if err != nil || item.Key == "" {
				continue
			}
			for _, value := range s.index.values(e.Value) {
				if row, content := s.index.row(value, key[len(s.table.Prefix):]); s.rows.Contains(row) {
					rows = append(rows, Item{Key: row, Value: content})
				}
			}
		}
	}
	s.sort(rows)
	return rows, marks, nil
}

// peek reads a marked record without making an Update depend on it. Its dependence on the marks and
// rows is enough.
func peek(tx txReader, key string) (Item, error) {
	if writing, ok := tx.(frozenTx); ok {
		if _, own := writing.writes.byKey[writing.prefix+key]; !own {
			return snapshotTx{writing.ReadTx}.Get(key)
		}
	}
	return tx.Get(key)
}

var errDropped = errors.New("has been dropped")

// stillListed returns the list and the state of an index, or an error if the index has been
// dropped. Writers may have ignored it for a while, even if it was added again. first is its
// indexState.First.
func (t IndexedTable[T]) stillListed(tx *Tx, name string, first Revision) (l *indexList, state indexState, err error) {
	if l, err = t.readList(tx); err != nil {
		return nil, state, err
	}
	state, err = t.stillIn(tx, l, name, first)
	return l, state, err
}

// stillIn is like stillListed, for a list that tx has read.
func (t IndexedTable[T]) stillIn(tx *Tx, l *indexList, name string, first Revision) (state indexState, err error) {
	x := l.find(name)
	if x != nil {
		state, err = t.storedState(tx, *x)
	}
	if err == nil && (x == nil || state.First != first) {
		err = notDone("", fmt.Errorf("%w: index %q of table %q %w", ErrIndexNotReady, name, t.Prefix, errDropped))
	}
	return state, err
}
