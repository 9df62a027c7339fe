package kvimpl

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/replkv/replkv/kv"
)

// This file keeps changes elsewhere from starving an Update that scans. Apply answers Unchanged for a
// range from the changes to the whole store, and says no if there are too many. So if a run has read
// the same as the one before, the conflict was none, and the commit asks about the ranges' keys instead.
//
// That misses a key that was inserted and deleted again. The Update is serializable all the same,
// because all that it has read is as it was when it commits.

// maxListed is how many keys the scans of such an Update may find.
const maxListed = 1000

// digest sums up what a run has read. It only selects the conditions, so it does no harm if
// different runs have the same.
type digest struct {
	scanned   int
	revisions kv.Revision // their sum
}

func (n *noting) noteScanned(item *kv.Item) {
	n.read.scanned++
	n.read.revisions += item.ModRevision
	if n.reruns > 0 && n.read.scanned <= maxListed {
		n.scanned = append(n.scanned, item.Key)
	}
}

// commitRun commits the transaction of a run. before is what the previous one has read.
func (s Store) commitRun(ctx context.Context, txn kv.Txn, run *noting, before digest) (kv.TxnResult, error) {
	extended := txn
	if run.reruns > 0 && run.read == before && before.scanned <= maxListed && slices.ContainsFunc(txn.If, isRangeUnchanged) {
		extended = byKeys(txn, run.scanned)
	}
	extended = run.loser.marked(extended)
	if len(extended.If) > len(txn.If) {
		res, err := s.commit(ctx, extended, &run.setup)
		if !errors.Is(err, kv.ErrTooLarge) || kv.OutcomeOf(err) != kv.OutcomeNotDone { // the further conditions may not fit
			return res, err
		}
	}
	return s.commit(ctx, txn, &run.setup)
}

// firstKey returns the lowest key that r can contain.
func firstKey(r kv.Range) string {
	from, _, _ := r.Bounds()
	return cmp.Or(from, "\x00")
}

func isRangeUnchanged(c kv.Compare) bool {
	_, single := c.Range.Single()
	return c.Target == kv.TargetUnchanged && !single && c.Range.Contains(firstKey(c.Range))
}

// byKeys replaces each Unchanged of a range. scanned has at least the keys that these ranges had. A
// range is as it was if none of its keys is newer, and all that it had still exist.
//
// Unchanged stays for the range's first key. That fails after a restore, and tells Turns whose
// transaction this is.
func byKeys(txn kv.Txn, scanned []string) kv.Txn {
	var ranges []kv.Range
	txn.If = slices.Clone(txn.If)
	for i, c := range txn.If {
		if isRangeUnchanged(c) {
			txn.If[i].Range = kv.Key(firstKey(c.Range))
			txn.If = append(txn.If, kv.Compare{Range: c.Range, Target: kv.TargetModRevision, Is: kv.Less, Number: c.Number + 1})
			ranges = append(ranges, c.Range)
		}
	}
	slices.Sort(scanned)
	for _, key := range slices.Compact(scanned) {
		if slices.ContainsFunc(ranges, func(r kv.Range) bool { return r.Contains(key) }) {
			txn.If = append(txn.If, kv.Exists(key))
		}
	}
	return txn
}
