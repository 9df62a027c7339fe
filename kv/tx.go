package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// Snapshot reads a store at one revision. Implementations of KV pass one to NewReadTx and NewTx.
// The returned items belong to the caller.
//
// A Snapshot may also have the method Serves(s KV) (yes, known bool), which tells Tx.For whether s has the same keys.
type Snapshot interface {
	Revision() Revision
	Get(ctx context.Context, key string) (Item, error)
	// Scan yields the items in r in key order. If an error occurs, it is yielded in the last pair.
	Scan(ctx context.Context, r Range, o ScanOptions) iter.Seq2[Item, error]
}

// ReadTx reads the state at one revision. It may be used only inside the function passed to View,
// and only on that function's goroutine.
type ReadTx struct {
	*txState
	prefix string // added to all keys; see Sub
	store  string // the part of prefix that belongs to the transaction's store
	// These are set by For. All keys must begin with inside. If misplaced is not nil, each call returns it.
	inside    string
	misplaced error
}

// txState is the state shared by a transaction and the views that its Sub method returns. Its keys
// and ranges include the prefix.
type txState struct {
	ctx  context.Context
	from Snapshot
	over bool

	// Used only by a Tx:
	keys   map[string]bool // keys that were read
	ranges []Range         // ranges that were read
	writes map[string]txWrite
	bytes  int // total size of the writes
	limits TxLimits
}

// NewReadTx returns a ReadTx that reads from the snapshot. It is exported for implementations of
// KV.
func NewReadTx(ctx context.Context, from Snapshot) *ReadTx {
	return &ReadTx{txState: &txState{ctx: ctx, from: from}}
}

// Sub returns a view of the transaction that is limited to the keys beginning with prefix. See the
// function Sub.
func (t *ReadTx) Sub(prefix string) *ReadTx {
	view := *t
	view.prefix += prefix
	return &view
}

// End makes any later use of the transaction fail. It is exported for implementations of KV.
func (t *ReadTx) End() { t.over = true }

// Revision returns the revision that the transaction reads.
func (t *ReadTx) Revision() Revision { return t.from.Revision() }

var errEmptyKey = fmt.Errorf("%w: the key is empty", ErrInvalidArgument)

var errTxOver = fmt.Errorf("%w: the transaction was used after its function returned", ErrInvalidArgument)

func (t *ReadTx) check() error {
	err := Ended(t.ctx)
	if t.over {
		err = errTxOver
	}
	return txError(cmp.Or(err, t.misplaced))
}

// txError wraps the error of a failed operation of a ReadTx or Tx. The outcome is OutcomeNotDone,
// because nothing has been committed yet.
func txError(err error) error {
	if _, ok := err.(*Error); err == nil || ok {
		return err
	}
	return &Error{Op: "Tx", Outcome: OutcomeNotDone, Err: err}
}

// Get returns the item stored under key, or ErrNotFound. The item belongs to the caller.
func (t *ReadTx) Get(key string) (Item, error) {
	if err := t.checkKey(key); err != nil {
		return Item{}, err
	}
	if key == "" {
		return Item{}, txError(errEmptyKey)
	}
	item, err := t.from.Get(t.ctx, t.prefix+key)
	if err == nil {
		item.Key = key
	}
	return item, err
}

// Scan yields the items in r in key order. If an error occurs, it is yielded in the last pair. Scan
// accepts Limit, Reverse and KeysOnly.
func (t *ReadTx) Scan(r Range, opts ...ScanOption) iter.Seq2[Item, error] {
	o, err := txScanOptions(r, opts)
	return func(yield func(Item, error) bool) {
		if err == nil {
			err = t.checkRange(r)
		}
		if err != nil {
			yield(Item{}, err)
			return
		}
		for item, err := range t.from.Scan(t.ctx, r.under(t.prefix), o) {
			item.Key = strings.TrimPrefix(item.Key, t.prefix)
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}

func txScanOptions(r Range, opts []ScanOption) (o ScanOptions, err error) {
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	switch {
	case o.ReadOptions != (ReadOptions{}) || o.ReadAt != nil:
		err = fmt.Errorf("%w: read options are not allowed in a transaction, which always reads at its own revision", ErrInvalidArgument)
	case o.Limit < 0:
		err = fmt.Errorf("%w: limit %d is negative", ErrInvalidArgument, o.Limit)
	default:
		err = r.Validate()
	}
	return o, txError(err)
}

// Tx is the transaction passed to the function that Update runs. It reads the state at one
// revision, plus its own writes. The writes are committed after the function has returned, unless
// anything that the transaction read has changed. It may be used only inside that function, and
// only on its goroutine.
type Tx struct{ ReadTx }

// TxLimits limits a Tx. It is exported for implementations of KV.
type TxLimits struct {
	KeyBytes, ValueBytes int // limits for a single write; 0 means no limit
	Bytes                int // limit for the total size of all keys and values written
	Size                 int // limit for the size of the Txn that commits the transaction (see Txn.Size)
}

type txWrite struct {
	value  []byte
	lease  LeaseID
	ttl    time.Duration
	delete bool
}

// NewTx returns a Tx that reads from the snapshot. It is exported for implementations of KV.
func NewTx(ctx context.Context, from Snapshot, limits TxLimits) *Tx {
	return &Tx{ReadTx{txState: &txState{ctx: ctx, from: from, keys: map[string]bool{}, writes: map[string]txWrite{}, limits: limits}}}
}

// Sub returns a view of the transaction that is limited to the keys beginning with prefix. See the
// function Sub.
func (t *Tx) Sub(prefix string) *Tx { return &Tx{*t.ReadTx.Sub(prefix)} }

// Get returns the item stored under key as the transaction sees it, or ErrNotFound. If the
// transaction wrote the item itself, the item's revisions are 0. The item belongs to the caller.
func (t *Tx) Get(key string) (Item, error) {
	if err := t.checkKey(key); err != nil {
		return Item{}, err
	}
	if w, ok := t.writes[t.prefix+key]; ok {
		if w.delete {
			return Item{}, txError(ErrNotFound)
		}
		return w.item(key), nil
	}
	item, err := t.ReadTx.Get(key)
	if err == nil || errors.Is(err, ErrNotFound) {
		t.keys[t.prefix+key] = true
	}
	return item, cmp.Or(err, t.room())
}

func (w *txWrite) item(key string) Item {
	return Item{Key: key, Value: append([]byte{}, w.value...), Lease: w.lease}
}

// Set stores a copy of value under key when the transaction commits. It does not accept conditions,
// because you can read the key instead. KeepLease and ReturnPrevTo count as reading the key.
func (t *Tx) Set(key string, value []byte, opts ...SetOption) error {
	var o SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	if o.Conditional {
		return txError(fmt.Errorf("%w: a Set in a transaction does not support conditions; read the key instead", ErrInvalidArgument))
	}
	if err := o.Validate(); err != nil {
		return txError(err)
	}
	if n := t.limits.KeyBytes; n > 0 && len(t.prefix)+len(key) > n {
		return txError(fmt.Errorf("%w: the key is %d bytes long; the limit is %d bytes", ErrTooLarge, len(t.prefix)+len(key), n))
	}
	if n := t.limits.ValueBytes; n > 0 && len(value) > n {
		return txError(fmt.Errorf("%w: the value is %d bytes long; the limit is %d bytes", ErrTooLarge, len(value), n))
	}
	if o.KeepLease || o.Prev != nil {
		switch item, err := t.Get(key); {
		case errors.Is(err, ErrNotFound):
			o.SetPrev(nil)
		case err != nil:
			return err
		default:
			o.SetPrev([]Item{item})
			if o.KeepLease {
				o.Lease, o.TTL = item.Lease, t.writes[t.prefix+key].ttl
			}
		}
	}
	return t.write(key, txWrite{value: append([]byte{}, value...), lease: o.Lease, ttl: o.TTL})
}

// Delete deletes key when the transaction commits. It is not an error if the key no longer exists
// by then.
func (t *Tx) Delete(key string) error { return t.write(key, txWrite{delete: true}) }

func (t *Tx) write(key string, w txWrite) error {
	if err := t.checkKey(key); err != nil {
		return err
	}
	if key == "" {
		return txError(errEmptyKey)
	}
	key = t.prefix + key
	if old, ok := t.writes[key]; ok {
		t.bytes -= len(key) + len(old.value)
	}
	t.writes[key] = w
	t.bytes += len(key) + len(w.value)
	if n := t.limits.Bytes; n > 0 && t.bytes > n {
		return txError(fmt.Errorf("%w: the transaction writes more than %d bytes", ErrTooLarge, n))
	}
	return t.room()
}

// room returns an error as soon as the transaction has become too large to commit.
func (t *Tx) room() error {
	if n := len(t.keys) + len(t.ranges) + len(t.writes); t.limits.Size > 0 && n > t.limits.Size {
		return txError(fmt.Errorf("%w: the transaction accessed more than %d keys and ranges", ErrTooLarge, t.limits.Size))
	}
	return nil
}

// DeleteRange deletes the keys in r that the transaction sees, and returns how many there were.
func (t *Tx) DeleteRange(r Range) (int, error) {
	n := 0
	for item, err := range t.Scan(r, KeysOnly()) {
		if err != nil {
			return n, err
		}
		if err := t.Delete(item.Key); err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// Scan yields the items in r in key order, as the transaction sees them when the loop begins. The
// part of r that the loop has covered counts as read: if any key in it is written or deleted before
// the transaction commits, the transaction runs again. See ReadTx.Scan.
func (t *Tx) Scan(r Range, opts ...ScanOption) iter.Seq2[Item, error] {
	return frozenTx{t, t.writes}.Scan(r, opts...)
}

// frozenTx is a Tx whose scans see only some of its writes.
type frozenTx struct {
	*Tx
	seen map[string]txWrite
}

// freeze returns a view whose scans do not see later writes.
func (t *Tx) freeze() frozenTx { return frozenTx{t, maps.Clone(t.writes)} }

func (t frozenTx) Scan(r Range, opts ...ScanOption) iter.Seq2[Item, error] {
	o, err := txScanOptions(r, opts)
	return func(yield func(Item, error) bool) {
		if err == nil {
			err = t.checkRange(r)
		}
		if err != nil {
			yield(Item{}, err)
			return
		}
		t.scan(r.under(t.prefix), o, yield)
	}
}

func (t frozenTx) scan(r Range, o ScanOptions, yield func(Item, error) bool) {
	limit := o.Limit
	mine, gone := t.written(r, &o)
	if limit > 0 {
		o.Limit = min(o.Limit, math.MaxInt-len(gone)) + len(gone) // read more, to make up for the keys that the transaction has deleted
	}
	n, last := 0, ""
	whole := false // whether the loop has read all of r
	defer func() { t.addRange(r, last, whole, o.Reverse) }()
	give := func(item Item) bool {
		n++
		last = item.Key
		item.Key = item.Key[len(t.prefix):]
		return yield(item, nil) && (limit == 0 || n < limit)
	}
	before := func(a, b string) bool { return a != b && (a < b) != o.Reverse }
	for item, err := range t.from.Scan(t.ctx, r, o) {
		if err == nil {
			err = cmp.Or(t.check(), t.room())
		}
		if err != nil {
			yield(Item{}, err)
			return
		}
		for len(mine) > 0 && before(mine[0].Key, item.Key) {
			if !give(mine[0]) {
				return
			}
			mine = mine[1:]
		}
		if len(mine) > 0 && mine[0].Key == item.Key {
			item, mine = mine[0], mine[1:]
		} else if gone[item.Key] {
			last = item.Key
			continue
		}
		if !give(item) {
			return
		}
	}
	for _, item := range mine {
		if !give(item) {
			return
		}
	}
	whole = true
}

// written returns the items that the transaction has put into r, in scan order, and the keys in r
// that it has deleted.
func (t frozenTx) written(r Range, o *ScanOptions) (out []Item, gone map[string]bool) {
	gone = map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(t.seen)) {
		if w := t.seen[key]; !r.Contains(key) {
			continue
		} else if w.delete {
			gone[key] = true
		} else {
			item := w.item(key)
			if o.KeysOnly {
				item.Value = nil
			}
			out = append(out, item)
		}
	}
	if o.Reverse {
		slices.Reverse(out)
	}
	return out, gone
}

// addRange records the part of r that a scan has read. last is the last key that the scan returned.
func (t *Tx) addRange(r Range, last string, whole, reverse bool) {
	switch {
	case whole:
	case last == "":
		return // nothing was read
	case reverse:
		if r.open {
			r = From(last)
		} else {
			r = Between(last, r.to)
		}
	default:
		r = Between(r.from, last+"\x00")
	}
	if !slices.Contains(t.ranges, r) {
		t.ranges = append(t.ranges, r)
	}
}

// Require returns ErrConflict unless a comparison holds. Return that error from the Update's function. The transaction
// then commits only while the comparison holds, for example while the caller leads an election:
//
//	if err := tx.Require(election.IsOwner()); err != nil {
//		return err
//	}
//
// As in a Txn, the comparison has the keys of the transaction's store, and does not see its writes. For a session of another Sub,
// use For first. Require does not support TargetUnchanged.
func (t *Tx) Require(c Compare) error {
	if c.Target == TargetUnchanged {
		return invalid("Require does not support Unchanged; what an Update reads is unchanged when it commits")
	}
	if err := (&Txn{If: []Compare{c}}).Validate(); err != nil {
		return txError(err)
	}
	found := false
	for item, err := range (frozenTx{Tx: t}).Scan(c.Range) {
		if err != nil {
			return err
		}
		if found = true; !c.Holds(&item) {
			return txError(ErrConflict)
		}
	}
	if !found && (c.Target == TargetValue || !c.Holds(&Item{})) {
		return txError(ErrConflict)
	}
	return nil
}

// Changes reports whether there is anything to commit. It is exported for implementations of KV.
func (t *Tx) Changes() bool { return len(t.writes) > 0 }

// Txn returns the Txn that commits the transaction. Its conditions require that nothing the
// transaction read has changed, and its operations are the writes. It is exported for
// implementations of KV.
func (t *Tx) Txn() Txn {
	var out Txn
	for _, key := range slices.Sorted(maps.Keys(t.keys)) {
		out.If = append(out.If, Unchanged(Key(key), t.Revision()))
	}
	for _, r := range t.ranges {
		out.If = append(out.If, Unchanged(r, t.Revision()))
	}
	for _, key := range slices.Sorted(maps.Keys(t.writes)) {
		if w := t.writes[key]; w.delete {
			out.Then = append(out.Then, DeleteOp(Key(key)))
		} else {
			op := SetOp(key, w.value)
			op.Lease, op.TTL = w.lease, w.ttl
			out.Then = append(out.Then, op)
		}
	}
	return out
}
