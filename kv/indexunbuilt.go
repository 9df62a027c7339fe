package kv

import (
	"fmt"
	"slices"
)

// checkEnforced refuses a write that gives a record a new value of a unique index that is not built.
// Other records may lack their rows, so nothing shows whether the value is taken. old is the zero Item
// if the record does not exist.
func (t IndexedTable[T]) checkEnforced(l *indexList, old Item, w *recordWrite[T]) error {
	for _, x := range t.Indexes {
		if !x.Unique || x.Dormant {
			continue
		}
		if listed := l.find(x.Name); listed != nil && listed.Unique && listed.Ready {
			continue
		}
		if t.addsValue(t.bind(x), old, w.value) {
			return notDone("", fmt.Errorf("%w: table %q cannot check a new value of record %.100q, because Build has not completed the unique index %q; "+
				"call Build, or declare the index as Dormant", ErrIndexNotReady, t.Prefix, w.key, x.Name))
		}
	}
	return nil
}

// addsValue reports whether record has a value in the unique index x that old does not have.
func (t IndexedTable[T]) addsValue(x boundIndex[T], old Item, record T) bool {
	rows := x.uniqueRows(record)
	if len(rows) == 0 || old.Key == "" {
		return len(rows) > 0
	}
	for _, values := range t.oldValues([]boundIndex[T]{x}, old) {
		held := make(map[string]bool, len(values))
		for _, value := range values {
			row, _ := x.row(value, old.Key)
			held[row] = true
		}
		rows = slices.DeleteFunc(rows, func(row string) bool { return held[row] })
	}
	return len(rows) > 0
}
