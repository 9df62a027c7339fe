package kv

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
)

// indexList is the stored list of a table's indexes, in JSON. Every write reads it in its
// transaction. So once an index is in the list, no write can commit without maintaining it.
type indexList struct {
	Indexes   []listedIndex `json:"indexes"`
	CursorKey []byte        `json:"cursorKey"` // encrypts the cursors of Page

	fresh bool // the table is empty, and the list is not stored yet
}

type listedIndex struct {
	Name   string `json:"name"`
	Unique bool   `json:"unique"`
	Ready  bool   `json:"ready"` // false while older records may lack their rows
	// Added distinguishes the index from one with the same name that was dropped.
	Added Revision `json:"added"`
}

// txReader is a *ReadTx or a *Tx.
type txReader interface {
	Revision() Revision
	Get(key string) (Item, error)
	Scan(r Range, opts ...ScanOption) iter.Seq2[Item, error]
}

func (l *indexList) find(name string) *listedIndex {
	if i := slices.IndexFunc(l.Indexes, func(x listedIndex) bool { return x.Name == name }); i >= 0 {
		return &l.Indexes[i]
	}
	return nil
}

// readList returns the list of indexes. If none is stored and the table is empty, all declared
// indexes are ready.
func (t IndexedTable[T]) readList(tx txReader) (*indexList, error) {
	if err := t.validate(); err != nil {
		return nil, err
	}
	l := new(indexList)
	item, err := tx.Get(t.listKey())
	if err == nil {
		if json.Unmarshal(item.Value, l) != nil || len(l.CursorKey) != cursorKeyBytes {
			return nil, notDone("", fmt.Errorf("%w: key %q is not a list of indexes; delete it and call Build, or choose another IndexPrefix", ErrCorrupt, t.listKey()))
		}
		return l, nil
	}
	if !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	l.CursorKey = make([]byte, cursorKeyBytes)
	rand.Read(l.CursorKey)
	for _, err := range tx.Scan(All().under(t.Prefix), Limit(1), KeysOnly()) {
		return l, err
	}
	l.fresh = true
	for _, x := range t.Indexes {
		l.Indexes = append(l.Indexes, listedIndex{x.Name, x.Unique, true, tx.Revision()})
	}
	return l, nil
}

func (t IndexedTable[T]) writeList(tx *Tx, l *indexList) error {
	raw, err := json.Marshal(l)
	if err != nil {
		return notDone("", err)
	}
	return tx.Set(t.listKey(), raw)
}

// declared returns the declaration of a listed index.
func (t IndexedTable[T]) declared(listed listedIndex) (boundIndex[T], error) {
	i := t.position(listed.Name)
	if i < 0 || t.Indexes[i].Unique != listed.Unique {
		return boundIndex[T]{}, notDone("", fmt.Errorf("%w: table %q has the index %q with Unique: %v; declare it that way, or remove it with DropIndex",
			ErrUnknownIndex, t.Prefix, listed.Name, listed.Unique))
	}
	return t.bind(t.Indexes[i]), nil
}

// listed returns the declarations of all indexes in l.
func (t IndexedTable[T]) listed(l *indexList) ([]boundIndex[T], error) {
	out := make([]boundIndex[T], len(l.Indexes))
	for i, listed := range l.Indexes {
		var err error
		if out[i], err = t.declared(listed); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// maintained returns the indexes that the writes in tx must maintain.
func (t IndexedTable[T]) maintained(tx *Tx) ([]boundIndex[T], error) {
	l, err := t.readList(tx)
	if err == nil && l.fresh {
		err = t.writeList(tx, l)
	}
	if err != nil {
		return nil, err
	}
	return t.listed(l)
}

// readable returns an index that is complete.
func (t IndexedTable[T]) readable(l *indexList, name string) (boundIndex[T], error) {
	switch listed := l.find(name); {
	case t.position(name) < 0:
		return boundIndex[T]{}, invalid("table %q declares no index %q", t.Prefix, name)
	case listed == nil || !listed.Ready:
		return boundIndex[T]{}, notDone("", fmt.Errorf("%w: Build has not completed index %q of table %q", ErrIndexNotReady, name, t.Prefix))
	default:
		return t.declared(*listed)
	}
}
