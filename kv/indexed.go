package kv

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/replkv/replkv/tuple"
)

// IndexedTable is a Table whose records can also be found by their contents:
//
//	users := kv.IndexedTable[User]{Store: db, Prefix: "users/", Indexes: []kv.Index[User]{
//		{Name: "email", Unique: true, Values: func(u User) []string { return []string{u.Email} }},
//	}}
//	ann, err := users.Lookup(ctx, "email", "ann@example.com")
//
// Each write changes the record and its index rows in one transaction. The store has a list of the
// table's indexes, which the first write to an empty table creates. An index that you declare later
// needs Build. If it is unique and not Dormant, a write that gives a record a new value of it returns
// ErrIndexNotReady until Build has completed. Releases of a program with different indexes can use
// the table at the same time; see docs/indexes.md.
//
// The records are stored as in a Table with the same Prefix and Codec. Writes that do not go
// through the IndexedTable bypass the indexes. A lookup then misses records, but never returns one
// that does not match. Verify and Rebuild find and repair this.
type IndexedTable[T any] struct {
	Store KV
	// Prefix is added to the table's keys. The table owns every key that begins with Prefix, so end
	// it with a separator, as in "users/", and store nothing else below it. Migrate would overwrite
	// the records of a table at "users/ann/orders/", and Clear would delete them.
	Prefix  string
	Codec   Codec // defaults to JSON
	Indexes []Index[T]
	// IndexPrefix begins the keys of the index rows and of the list of indexes. Nothing else may
	// use it, and it must lie outside Prefix. The default is "_index/" followed by Prefix.
	IndexPrefix string
}

// Index declares an index of an IndexedTable. If you change Unique or the results of Values, give
// the index a new name.
type Index[T any] struct {
	Name   string // must not be empty or contain a slash
	Unique bool   // no two records may have the same value
	// Values returns the values under which a record can be found. There may be several, or none.
	// They sort by their bytes: use package tuple for integers, times, and values with several
	// parts. Values must depend only on the record, and must be safe for concurrent use.
	Values func(T) []string
	// Dormant keeps this program from adding the index. It maintains the index once another program
	// has. Release a unique index like this first, because it refuses the writes of programs that
	// do not declare it. A Dormant index accepts duplicates until it has been built.
	Dormant bool
}

// Errors of an IndexedTable. Test for them with errors.Is.
var (
	// ErrUnknownIndex means that the store enforces a unique index that the program does not
	// declare, so the program cannot write to the table. It also means that the program reads or
	// builds an index with another Unique.
	ErrUnknownIndex = newResult("unknown index")
	// ErrIndexNotReady means that an index cannot be read, because Build has not completed it. If
	// the index is unique, it also means that a write cannot give a record a new value of it.
	ErrIndexNotReady = newResult("index is not ready")
)

// UniqueError means that two records would have the same value in a unique index. It does not match
// ErrConflict, because trying again does not help.
type UniqueError struct {
	Index, Value string
	Key          string // the record that cannot have the value
	Holder       string // the record that has it
}

func (e *UniqueError) Error() string {
	return fmt.Sprintf("record %q cannot have the value %q in unique index %q, because record %q has it", e.Key, e.Value, e.Index, e.Holder)
}

// Get returns the entry stored under key, or ErrNotFound.
func (t IndexedTable[T]) Get(ctx context.Context, key string, opts ...GetOption) (Entry[T], error) {
	return t.records().Get(ctx, key, opts...)
}

// GetMany returns the entries for those keys that exist, by key, like Table.GetMany.
func (t IndexedTable[T]) GetMany(ctx context.Context, keys ...string) (map[string]Entry[T], error) {
	return t.records().GetMany(ctx, keys...)
}

// Scan yields the entries in r in key order, like Table.Scan.
func (t IndexedTable[T]) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Entry[T], error] {
	return t.records().Scan(ctx, r, opts...)
}

// Watch yields changes to the records in r, like Table.Watch.
func (t IndexedTable[T]) Watch(ctx context.Context, r Range, opts ...WatchOption) iter.Seq2[TableChange[T], error] {
	return t.records().Watch(ctx, r, opts...)
}

func (t IndexedTable[T]) records() Table[T] { return Table[T]{t.Store, t.Prefix, t.Codec} }

func notDone(op string, err error) error { return &Error{Op: op, Outcome: OutcomeNotDone, Err: err} }

func invalid(format string, args ...any) error {
	return notDone("", fmt.Errorf("%w: %s", ErrInvalidArgument, fmt.Sprintf(format, args...)))
}

func (t IndexedTable[T]) validate() error {
	if p := t.indexPrefix(); strings.HasPrefix(p, t.Prefix) || strings.HasPrefix(t.Prefix, p) {
		return invalid("the table's Prefix %q and its IndexPrefix %q overlap", t.Prefix, p)
	}
	for i, x := range t.Indexes {
		switch err := validateIndexName(x.Name); {
		case err != nil:
			return err
		case x.Values == nil:
			return invalid("index %q has no function Values", x.Name)
		case t.position(x.Name) != i:
			return invalid("two indexes have the name %q", x.Name)
		}
	}
	return nil
}

func validateIndexName(name string) error {
	if name == "" || strings.Contains(name, "/") || !utf8.ValidString(name) {
		return invalid("the index name %q is empty, contains a slash, or is not UTF-8", name)
	}
	return nil
}

// position returns the position of an index in t.Indexes, or -1.
func (t IndexedTable[T]) position(name string) int {
	return slices.IndexFunc(t.Indexes, func(x Index[T]) bool { return x.Name == name })
}

// The keys below IndexPrefix are:
//
//	list                        the indexList
//	list + a zero byte          see indexplace.go
//	rows/NAME/VALUE + KEY       a row of an index; its value is empty
//	rows/NAME/VALUE             a row of a unique index; its value is KEY
//	leases/...                  see indexttl.go
//	state/, marks/, stale/      see indexmarks.go
//	sweep/                      see indexsweep.go
//
// VALUE is encoded with tuple.String, and KEY is the key of the record without Prefix.
func (t IndexedTable[T]) indexPrefix() string { return cmp.Or(t.IndexPrefix, "_index/"+t.Prefix) }

func (t IndexedTable[T]) listKey() string { return t.indexPrefix() + "list" }

func (t IndexedTable[T]) rowPrefix(name string) string { return t.indexPrefix() + "rows/" + name + "/" }

// boundIndex is an index together with the place of its rows.
type boundIndex[T any] struct {
	Index[T]
	prefix string
	lags   bool // it may have marks
}

func (t IndexedTable[T]) bind(x Index[T]) boundIndex[T] {
	return boundIndex[T]{Index: x, prefix: t.rowPrefix(x.Name)}
}

// row returns the key and the content of the row that leads from value to a record.
func (x boundIndex[T]) row(value, record string) (key string, content []byte) {
	if x.Unique {
		return x.prefix + tuple.String(value), []byte(record)
	}
	return x.prefix + tuple.String(value) + record, nil
}

// parse is the inverse of row. record is empty if the item is not a valid row.
func (x boundIndex[T]) parse(row Item) (value, record string) {
	const end = "\x00\x01" // of a tuple.String
	encoded, record, ended := strings.Cut(row.Key[len(x.prefix):], end)
	value, isString := strings.CutPrefix(encoded, stringTag)
	if !ended || !isString || (x.Unique && record != "") {
		return "", ""
	}
	if strings.Contains(value, "\x00") { // nothing else is escaped, and decoding takes several allocations
		elements, err := tuple.Decode(encoded + end)
		if err != nil {
			return "", ""
		}
		value, _ = elements[0].(string)
	}
	if x.Unique {
		record = string(row.Value)
	}
	return value, record
}

// stringTag begins each tuple.String.
var stringTag = tuple.String("")[:1]

// rows returns the range of the rows whose values are in r.
func (x boundIndex[T]) rows(r Range) Range {
	if value, single := r.Single(); single && x.Unique {
		return Key(x.prefix + tuple.String(value))
	}
	out := From(tuple.String(r.from))
	if !r.open {
		out = out.Before(tuple.String(r.to))
	}
	return out.under(x.prefix)
}

// values returns the values of a record, sorted and without repetitions.
func (x boundIndex[T]) values(record T) []string {
	values := slices.Clone(x.Values(record))
	slices.Sort(values)
	return slices.Compact(values)
}
