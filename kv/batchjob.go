package kv

import (
	"context"
	"errors"
	"slices"
)

// batchJob is work on the keys of an IndexedTable that must end although the application keeps
// writing some of them. The work for one key must be safe to repeat, and need not commit together
// with that for another. P is what it reports. Work that neither writes nor reports is not
// validated, although its reads may be inconsistent. That can only hide a fault of a record that
// was written between the reads, and its writer has looked after it.
type batchJob[P any] struct {
	store KV
	// shared has the keys that do is likely to read besides the subjects. The first is that of the
	// list of indexes.
	shared []string
	do     func(tx *Tx, keys []string) ([]P, error)
	// subject returns the key whose writers make the work for key unnecessary. If it is nil, that
	// is key itself.
	subject func(key string) string
	flags   flagKeys
	// busy, if it is not nil, gets each key that is left to its writers. Nothing is reported for such a key then.
	busy func(key string)
}

// flagKeys recognizes keys that the work for any record may set, and that do no harm if they are
// set without need. It may be nil.
type flagKeys func(key string) bool

// hoist moves the writes of flags from the nested transactions of txn to its end, because it may
// set each key only once.
func (isFlag flagKeys) hoist(txn *Txn) {
	if isFlag == nil {
		return
	}
	var flags []string
	for _, nested := range txn.Then {
		var rest []Op
		for _, op := range nested.Txn.Then {
			if op.Kind == OpSet && isFlag(op.Range.from) {
				flags = append(flags, op.Range.from)
			} else {
				rest = append(rest, op)
			}
		}
		nested.Txn.Then = rest
	}
	slices.Sort(flags)
	for _, key := range slices.Compact(flags) {
		txn.Then = append(txn.Then, SetOp(key, nil))
	}
}

// busyAttempts is how often the work for a key is tried before the key is left to its writers.
const busyAttempts = 3

// run does the work for keys, if possible in one transaction. After a conflict, each key gets its
// own conditions, so that a busy key does not hold up the others. If blamesWrites accepts the
// error, the caller should divide the keys. An error comes with the reports of the work that is known to be done.
func (j batchJob[P]) run(ctx context.Context, keys []string) (found []P, err error) {
	if len(keys) == 1 {
		return j.alone(ctx, keys[0], &contest{attempts: busyAttempts})
	}
	found, err = j.together(ctx, keys)
	if !errors.Is(err, ErrConflict) && !errors.Is(err, errDropped) { // inconsistent reads can make an index seem dropped
		return found, err
	}
	var g *guessing
	for attempt := 1; attempt < busyAttempts && len(keys) > 0; attempt++ {
		if g, err = newGuessing(ctx, j.store, j.likely(keys)); err != nil {
			return found, err
		}
		var more []P
		if more, keys, err = j.separately(ctx, g, keys); err != nil {
			return found, err
		}
		found = append(found, more...)
	}
	for _, key := range keys {
		more, err := j.alone(ctx, key, &contest{since: g.rev})
		if err != nil {
			return found, err
		}
		found = append(found, more...)
	}
	return found, nil
}

// once makes one attempt at the work for each key, which depends on nothing having changed since
// rev. It returns the keys whose work may not have been done. If blamesWrites accepts the error,
// the caller may divide the keys.
func (j batchJob[P]) once(ctx context.Context, rev Revision, keys []string) (found []P, left []string, err error) {
	return j.separately(ctx, guessAt(j.store, rev, j.likely(keys)), keys)
}

func (j batchJob[P]) subjectOf(key string) string {
	if j.subject == nil {
		return key
	}
	return j.subject(key)
}

func (j batchJob[P]) likely(keys []string) []string {
	likely := slices.Clone(j.shared)
	for _, key := range keys {
		likely = append(likely, j.subjectOf(key))
	}
	return likely
}

// together does the work for all keys or for none.
func (j batchJob[P]) together(ctx context.Context, keys []string) (found []P, err error) {
	g, err := newGuessing(ctx, j.store, j.likely(keys))
	if err != nil {
		return nil, err
	}
	var tx *Tx
	err = g.resolve(ctx, func() (err error) {
		tx = NewTx(ctx, g, TxLimits{})
		found, err = j.do(tx, keys)
		return err
	})
	if err == nil && (tx.Changes() || len(found) > 0) {
		_, err = commitOrConflict(ctx, j.store, tx.Txn())
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

// keyWork is the work for one key, before its commit.
type keyWork[P any] struct {
	key   string
	tx    *Tx
	found []P
}

// separately commits a nested transaction for each key. It returns the keys whose work may not have
// been done.
func (j batchJob[P]) separately(ctx context.Context, g *guessing, keys []string) (found []P, left []string, err error) {
	var work []keyWork[P]
	err = g.resolve(ctx, func() error {
		work, left = nil, nil
		for _, key := range keys {
			tx := NewTx(ctx, g, TxLimits{})
			if found, err := j.do(tx, []string{key}); err != nil {
				left = append(left, key) // alone returns the error, unless it stems from inconsistent reads
			} else if tx.Changes() || len(found) > 0 {
				work = append(work, keyWork[P]{key, tx, found})
			}
		}
		return nil
	})
	if err != nil || len(work) == 0 {
		return nil, left, err
	}
	txn := Txn{If: []Compare{Unchanged(Key(j.shared[0]), g.rev)}} // a new list or a compaction is not the fault of any key
	for _, w := range work {
		txn.Then = append(txn.Then, TxnOp(w.tx.Txn()))
	}
	j.flags.hoist(&txn)
	res, err := commitOrConflict(ctx, j.store, txn) // ErrInvalidArgument if the work for two keys writes the same row
	if err != nil {
		return nil, nil, err
	}
	for i, w := range work {
		if i < len(res.Results) && res.Results[i].Txn != nil && res.Results[i].Txn.Succeeded {
			found = append(found, w.found...)
		} else {
			left = append(left, w.key)
		}
	}
	return found, left, nil
}

var errBusy = errors.New("the key is left to its writers")

// alone does the work for one key in an Update. That reads one revision, so work that writes
// nothing cannot conflict.
func (j batchJob[P]) alone(ctx context.Context, key string, c *contest) (found []P, err error) {
	_, err = j.store.Update(ctx, func(tx *Tx) (err error) {
		if found, err = j.do(tx, []string{key}); err != nil || !tx.Changes() {
			return err
		}
		lost, err := c.lost(tx, j.subjectOf(key))
		if lost {
			return errBusy
		}
		return err
	})
	switch {
	case errors.Is(err, errBusy) && j.busy != nil:
		j.busy(key)
		return nil, nil
	case errors.Is(err, errBusy), err == nil:
		return found, nil
	}
	return nil, err
}

// contest limits how often an Update competes with the writers of a key.
type contest struct {
	attempts int      // that are left
	since    Revision // that the previous attempt has read
}

// lost counts an attempt. It returns true if none was left, and key has been written since the
// previous attempt.
func (c *contest) lost(tx *Tx, key string) (bool, error) {
	since := c.since
	c.since = tx.Revision()
	if c.attempts > 0 {
		c.attempts--
		return false, nil
	}
	item, err := optional(snapshotTx{&tx.ReadTx}.Get(key))
	return item.ModRevision > since, err
}
