package kv

import (
	"errors"
	"math/rand/v2"
	"slices"
)

// This file keeps an insert into a table without a list from committing after a reset of the table,
// for example by ClearRange. The first record must come with the list, or the declared indexes
// would not be ready, and a unique index would accept duplicates.
//
// The first such insert depends on one record, the witness, not being deleted. Any choice fails
// often in some table whose records are short-lived. So that insert also stores a placeholder, on
// which later inserts depend instead. It has no effect beside a list, and Build deletes it.
// A caller that may not read or store the placeholder needs a witness for each insert.

// placeholderKey directly follows the list's key, so that one comparison covers both. Under the
// list's own key, a placeholder would keep v0.6.0 from listing the indexes of an emptied table.
func (t IndexedTable[T]) placeholderKey() string { return t.listKey() + "\x00" }

// holdPlace is for a transaction that adds a record, and has found no list.
func (t IndexedTable[T]) holdPlace(tx *Tx) error {
	if !slices.ContainsFunc(t.Indexes, func(x Index[T]) bool { return !x.Dormant }) {
		return nil // a list without indexes has the same effect as none
	}
	list := tx.prefix + t.listKey()
	place := tx.prefix + t.placeholderKey()
	_, held := tx.instead[list]
	_, stores := tx.writes.byKey[place]
	if held || stores || tx.writes.byKey[list].delete {
		return nil
	}
	placeholder, err := optional(snapshotTx{&tx.ReadTx}.Get(t.placeholderKey()))
	if err != nil && !errors.Is(err, ErrPermissionDenied) {
		return err
	}
	if placeholder.Key == "" {
		return t.storePlaceholder(tx)
	}
	if tx.instead == nil {
		tx.instead = map[string]Compare{}
	}
	// This fails if the placeholder is deleted, and also if a list is created.
	tx.instead[list] = createdAt(Between(list, place+"\x00"), placeholder.CreateRevision)
	return nil
}

// witnessChoice is how many records at one end of a table storePlaceholder looks at. Each attempt
// takes a random end.
const witnessChoice = 16

// storePlaceholder adds the witness and the placeholder to tx. They do not count towards its
// limits, because Update commits them separately if they do not fit.
func (t IndexedTable[T]) storePlaceholder(tx *Tx) error {
	end := scanOption(func(o *ScanOptions) { o.Reverse = rand.IntN(2) == 0 })
	var records []Item
	for item, err := range (snapshotTx{&tx.ReadTx}).Scan(All().under(t.Prefix), end, Limit(witnessChoice), KeysOnly()) {
		if err != nil {
			return err
		}
		records = append(records, item)
	}
	if len(records) == 0 {
		return nil // hasRecords has found a write of tx, and tx depends on the range before that
	}
	witness := records[len(records)/2]
	place := tx.prefix + t.placeholderKey()
	if update, ok := tx.from.(setupAdder); ok {
		update.AddSetup(createdAt(Key(tx.prefix+witness.Key), witness.CreateRevision), SetOp(place, nil))
		tx.setupSteps += 2
		tx.bytes -= len(place)
	}
	tx.requireAlive(witness)
	tx.placeholders = append(tx.placeholders, Key(place))
	return tx.Set(t.placeholderKey(), nil)
}

// txnWithoutPlaceholders is like Txn, but stores no placeholder. It keeps the witnesses.
func (t *Tx) txnWithoutPlaceholders() Txn {
	txn := t.Txn()
	txn.Then = slices.DeleteFunc(txn.Then, func(op Op) bool {
		return op.Kind == OpSet && slices.Contains(t.placeholders, op.Range)
	})
	return txn
}
