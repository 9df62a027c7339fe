// Package marking keeps the lookups of indexed tables right when the command writes their records.
//
// The command does not know a table's indexes, so it does what a release of the application without
// them does: it marks each record, in the transaction that writes it. Lookups also read the marked
// records, until the application has given them their rows. kv/indexmarks.go has the details.
//
// Marks cannot keep an index unique. So a [Store] refuses to change a table with such an index,
// unless it is forced.
package marking

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
)

// Store is a KV whose Txn, Set, Delete and DeleteRange mark the records of the tables that it has
// found. Other writes reach the store unchanged. Its writes are safe for concurrent use, but not
// beside Find and FindImported.
type Store struct {
	kv.KV
	search inventory.TableSearch
	force  bool

	tables  map[string]inventory.Table // by Prefix
	indexes map[string]inventory.Table // by IndexPrefix; only FindImported sets it
	brought map[string]bool            // the keys of the lists that an import has created

	mu       sync.Mutex
	unmarked map[string]bool // the tables that force has changed without marks; protected by mu
}

// New returns a Store that knows no table yet. rights are those of db's credential, or nil. With
// force, the Store writes the records that it cannot mark.
func New(db kv.KV, rights *secret.Rights, force bool) *Store {
	mayRead := func(keys kv.Range) bool { return MayRead(rights, keys) }
	return &Store{
		KV:       db,
		search:   inventory.TableSearch{Store: db, MayRead: mayRead},
		force:    force,
		brought:  map[string]bool{},
		unmarked: map[string]bool{},
	}
}

// MayRead reports whether the rights of a credential cover reading keys. Without a credential, rights is nil.
func MayRead(rights *secret.Rights, keys kv.Range) bool {
	return rights == nil || rights.Allow(kv.Access{Kind: kv.AccessRead, Ranges: []kv.Range{keys}}) == nil
}

// Find looks up the tables for the following writes. Each range is a key, or a prefix that will be
// deleted. A table needs no marks if its indexes are deleted with it.
func (s *Store) Find(ctx context.Context, written ...kv.Range) error {
	var keys []string
	var found []inventory.Table
	for _, r := range written {
		first, single := r.Single()
		keys = append(keys, first)
		if single {
			continue
		}
		below, err := s.search.Below(ctx, first)
		if err != nil {
			return err
		}
		found = append(found, below...)
	}
	around, err := s.search.Around(ctx, keys)
	s.tables = map[string]inventory.Table{}
	for _, t := range append(found, around...) {
		if !slices.ContainsFunc(written, func(r kv.Range) bool { return r.Covers(kv.Prefix(t.IndexPrefix)) }) {
			s.tables[t.Prefix] = t
		}
	}
	return err
}

// FindImported is like Find for the next keys of an import, which may include the keys of indexes.
// If the import creates a table's list, the input has the rows too, so that table needs no marks.
func (s *Store) FindImported(ctx context.Context, keys []string) error {
	found, err := s.search.Around(ctx, keys)
	s.tables = map[string]inventory.Table{}
	s.indexes = map[string]inventory.Table{}
	for _, t := range found {
		if !s.brought[t.ListKey()] {
			s.tables[t.Prefix] = t
			s.indexes[t.IndexPrefix] = t
		}
	}
	for _, key := range keys {
		if _, exists := maxMatch(s.indexes, key); !exists && inventory.IsListKey(key) {
			s.brought[key] = true
		}
	}
	return err
}

// Superseded reports whether an import must leave out a key, because it belongs to indexes that
// exist already. Older rows, or an older list, would hide the marks and the later writes.
func (s *Store) Superseded(key string) bool {
	t, found := maxMatch(s.indexes, key)
	return found && !t.Unique
}

// IsRecord reports whether a key is in one of the tables that were found.
func (s *Store) IsRecord(key string) bool {
	_, found := s.tableOf(key)
	return found
}

// tableOf returns the table that has key as a record.
func (s *Store) tableOf(key string) (inventory.Table, bool) {
	t, found := maxMatch(s.tables, key)
	return t, found && key != t.Prefix
}

func maxMatch(byPrefix map[string]inventory.Table, key string) (inventory.Table, bool) {
	for end := len(key); end > 0 && len(byPrefix) > 0; end-- {
		if t, found := byPrefix[key[:end]]; found {
			return t, true
		}
	}
	return inventory.Table{}, false
}

// Warn names the tables that were changed without marks.
func (s *Store) Warn(notes io.Writer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, table := range slices.Sorted(maps.Keys(s.unmarked)) {
		fmt.Fprintf(notes, "warning: --force has bypassed the indexes of table %s: call Rebuild in the application\n", quote.Line(table))
	}
}

func (s *Store) noteUnmarked(writes []write) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range writes {
		s.unmarked[w.table.Prefix] = true
	}
}

// Set implements kv.KV. It does not support ReturnPrevTo for a record.
func (s *Store) Set(ctx context.Context, key string, value []byte, opts ...kv.SetOption) (kv.Revision, error) {
	if !s.IsRecord(key) {
		return s.KV.Set(ctx, key, value, opts...)
	}
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	op := kv.SetOp(key, value)
	op.Lease = o.Lease
	op.KeepLease = o.KeepLease
	op.TTL = o.TTL
	txn := kv.Txn{Then: []kv.Op{op}}
	if o.Conditional {
		txn.If = []kv.Compare{kv.RevisionIs(key, o.IfRevision)}
	}
	res, err := s.Txn(ctx, txn)
	if err == nil && !res.Succeeded {
		return 0, &kv.Error{Op: "Set", Outcome: kv.OutcomeNotDone, Err: kv.ErrConflict}
	}
	return res.Revision, err
}

// Add implements kv.Adder.
func (s *Store) Add(ctx context.Context, key string, delta int64, opts ...kv.SetOption) (int64, error) {
	if !s.IsRecord(key) {
		return kv.Add(ctx, s.KV, key, delta, opts...)
	}
	return kv.Add(ctx, struct{ kv.KV }{s}, key, delta, opts...) // without this method, kv.Add calls Txn
}

// Delete implements kv.KV. It supports no options for a record.
func (s *Store) Delete(ctx context.Context, key string, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	if !s.IsRecord(key) {
		return s.KV.Delete(ctx, key, opts...)
	}
	return s.DeleteRange(ctx, kv.Key(key))
}

// DeleteRange implements kv.KV. It supports no options for a range with records.
func (s *Store) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	ops := []kv.Op{kv.DeleteOp(r)}
	if len(s.writesOf(ops)) == 0 {
		return s.KV.DeleteRange(ctx, r, opts...)
	}
	res, err := s.Txn(ctx, kv.Txn{Then: ops})
	if err != nil {
		return kv.DeleteResult{}, err
	}
	return kv.DeleteResult{Revision: res.Revision, Deleted: res.Results[0].Count}, nil
}

// CheckDeletion returns the refusal that a deletion of r in several steps would meet halfway.
func (s *Store) CheckDeletion(ctx context.Context, r kv.Range) error {
	b, err := s.newPlan().branch(ctx, []kv.Op{kv.DeleteOp(r)})
	if err != nil {
		return err
	}
	return b.refusal
}

// write is the part of an operation that affects one table.
type write struct {
	op      *kv.Op
	table   inventory.Table
	keys    kv.Range
	ofIndex bool // an import writes a key of the table's indexes
}

// writesOf returns what ops write in the tables that were found. The command puts no writes into
// nested transactions.
func (s *Store) writesOf(ops []kv.Op) (writes []write) {
	for i := range ops {
		op := &ops[i]
		key, single := op.Range.Single()
		switch {
		case op.Kind == kv.OpGet, op.Kind == kv.OpTxn:
		case !single:
			writes = append(writes, s.deletionsOf(op)...)
		default:
			if t, found := s.tableOf(key); found {
				writes = append(writes, write{op: op, table: t, keys: op.Range})
			} else if t, found := maxMatch(s.indexes, key); found {
				writes = append(writes, write{op: op, table: t, keys: op.Range, ofIndex: true})
			}
		}
	}
	return writes
}

// deletionsOf divides the deletion of a range by table.
func (s *Store) deletionsOf(op *kv.Op) (writes []write) {
	from, to, open := op.Range.Bounds()
	for _, t := range s.tables {
		keys := kv.Prefix(t.Prefix).After(t.Prefix)
		if !open {
			keys = keys.Before(to)
		}
		first, end, _ := keys.Bounds()
		if first = max(first, from); first < end && strings.HasPrefix(first, t.Prefix) {
			writes = append(writes, write{op: op, table: t, keys: kv.Between(first, end)})
		}
	}
	return writes
}
