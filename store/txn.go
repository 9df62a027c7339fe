package store

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// txnRun is a transaction that is being applied. Its changes are staged in the overlay, where its
// later operations can see them, and are not written until the end. A transaction that turns out to
// be too large therefore has no effect.
type txnRun struct {
	a     *applier
	rev   uint64 // revision of its changes
	sub   uint64 // position of the next change within the revision
	keys  uint64 // number of keys found in ranges
	bytes uint64 // total size of these keys
	out   uint64 // total size of the returned data
	// held counts the keys that the transaction attaches to each lease.
	held     map[uint64]*heldCount
	reserved format0.Reservations // replaces held under the rules of format 0
	leases   int                  // number of leases that the transaction creates
	whole    *kv.Txn              // the outermost transaction
	changed  *changedKeys         // nil until needed
	onLong   func() error         // called each time it has found longReadKeys more keys; nil in Apply

	named map[kv.LeaseID]bool // the leases in the steps of whole; nil until needed
}

var errLeasesFull = errors.New("there are too many leases")

type heldCount struct{ keys, bytes uint64 }

// ReadTxn runs a read-only transaction (see kv.Txn.ReadOnly) at the newest revision. It returns the
// same result that Apply would.
func (s *Store) ReadTxn(txn *kv.Txn) (res kv.TxnResult, err error) {
	slot := longReadSlot{of: s.longReads}
	defer slot.release()
	return s.ReadTxnWith(txn, func() error {
		slot.take()
		return nil
	})
}

// ReadTxnWith is like ReadTxn, but takes no slot for long reads. It calls onLong instead. It ends
// if that returns an error.
func (s *Store) ReadTxnWith(txn *kv.Txn, onLong func() error) (res kv.TxnResult, err error) {
	v, err := s.view(0, true)
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	err = v.read(func(src index.Source) (err error) {
		a := applier{s: s, st: v.st, entered: v.rev, limits: s.opts.limits, src: src, db: src.Reader()}
		a.st.oldRules = false // they apply only to log entries
		res, err = (&txnRun{a: &a, whole: txn, onLong: onLong}).run(txn)
		return err
	})
	if errors.Is(err, errNoSpace) {
		err = ErrTxnTooLarge
	}
	res.Revision = v.st.Revision
	return res, err
}

// txn applies a transaction. As in etcd, a transaction consists of comparisons and two branches.
// The comparisons decide which branch runs, and all of its changes have the same revision.
func (a *applier) txn(op *command.Op) (command.OpResult, error) {
	if op.Txn.Validate() != nil {
		return command.OpResult{Status: command.Invalid}, nil
	}
	if a.st.oldRules {
		if !format0.Valid(op.Txn) {
			return command.OpResult{Status: command.Invalid}, nil
		}
		if err := a.oldRules().BeforeTxn(op.Txn); err != nil {
			return command.OpResult{}, err
		}
	}
	t := txnRun{a: a, rev: uint64(a.st.Revision) + 1, whole: op.Txn}
	staged := len(a.over.changes)
	res, err := t.run(op.Txn)
	var response []byte
	if err == nil {
		response = command.AppendTxnResult(nil, &res)
		err = a.returns(len(response))
	}
	if err != nil {
		a.over.cut(staged)
		if status := refusal(err); status != command.OK {
			return command.OpResult{Status: status}, nil
		}
		return command.OpResult{}, err
	}
	if a.s.observer.Txn != nil {
		rev := a.st.Revision
		if t.sub > 0 {
			rev++
		}
		a.s.observer.Txn(op.Txn, res.Succeeded, a.member, rev)
	}
	out := command.OpResult{Status: command.OK, Response: response}
	if t.sub == 0 {
		return out, nil
	}
	a.st.Revision++
	for i := staged; i < len(a.over.changes); i++ {
		if err := a.write(&a.over.changes[i]); err != nil {
			return out, err
		}
	}
	return out, nil
}

// refusal returns the status of an operation that failed with err and has had no effect. It returns
// OK if err is not the operation's fault.
func refusal(err error) command.OpStatus {
	switch {
	case errors.Is(err, ErrTxnTooLarge):
		return command.TooLarge
	case errors.Is(err, kv.ErrLeaseNotFound):
		return command.LeaseNotFound
	case errors.Is(err, errLeasesFull):
		return command.Full
	case errors.Is(err, kv.ErrNotInteger):
		return command.NotInteger
	case errors.Is(err, kv.ErrOverflow):
		return command.Overflow
	}
	return command.OK
}

func (t *txnRun) run(txn *kv.Txn) (res kv.TxnResult, err error) {
	res.Succeeded = true
	for i := 0; i < len(txn.If) && res.Succeeded; i++ {
		if res.Succeeded, err = t.holds(&txn.If[i]); err != nil {
			return res, err
		}
	}
	branch := txn.Then
	if !res.Succeeded {
		branch = txn.Else
	}
	res.Results = make([]kv.OpResult, len(branch))
	for i := range branch {
		if err := t.step(&branch[i], &res.Results[i]); err != nil {
			return res, err
		}
	}
	return res, nil
}

func (t *txnRun) step(op *kv.Op, res *kv.OpResult) error {
	switch op.Kind {
	case kv.OpSet:
		return t.set(op, res)
	case kv.OpAdd:
		return t.addStep(op, res)
	case kv.OpGet:
		return t.get(op, res)
	case kv.OpDelete:
		return t.delete(op, res)
	case kv.OpTxn:
		inner, err := t.run(op.Txn)
		res.Txn = &inner
		return err
	}
	return fmt.Errorf("%w: apply does not know step %d of a transaction", kv.ErrFormatTooNew, op.Kind)
}

func (t *txnRun) set(op *kv.Op, res *kv.OpResult) error {
	from, _, _ := op.Range.Bounds()
	key := []byte(from)
	before, err := t.a.newest(key)
	if err != nil {
		return err
	}
	if op.ReturnPrev && before.Live() {
		if err := t.add(res, key, &before, false); err != nil {
			return err
		}
	}
	lease, ttl, err := t.leaseAfter(key, &before, uint64(op.Lease), command.Millis(op.TTL), op.KeepLease)
	if err != nil {
		return err
	}
	t.a.put(t.rev, key, t.sub, &before, lease, ttl, op.Value)
	t.sub++
	return nil
}

// hold checks that a key can be attached to a lease, given the other keys that the transaction
// attaches to it. Keys that the transaction detaches from the lease still count.
func (t *txnRun) hold(key []byte, lease, held, ttl uint64) error {
	if t.a.st.oldRules {
		return t.holdOld(key, lease)
	}
	if lease == held || lease == 0 {
		return nil
	}
	if ttl != 0 {
		t.leases++
		if t.a.ttlLeasesInMemory() && !t.a.fitsInMemory(t.leases) {
			return errLeasesFull
		}
		return nil
	}
	l, err := t.a.lease(lease)
	if l == nil {
		return cmp.Or(err, kv.ErrLeaseNotFound)
	}
	if t.held == nil {
		t.held = map[uint64]*heldCount{}
	}
	more := t.held[lease]
	if more == nil {
		more = new(heldCount)
		t.held[lease] = more
	}
	more.keys++
	more.bytes += uint64(len(key))
	if keys, bytes := t.a.limits.perLease(t.a.st.Format()); l.Keys+more.keys > keys || l.KeyBytes+more.bytes > bytes {
		return ErrTxnTooLarge
	}
	return nil
}

// add adds an item to the result.
func (t *txnRun) add(res *kv.OpResult, key []byte, v *row.Version, keysOnly bool) error {
	item, err := t.a.item(key, v, keysOnly)
	if err != nil {
		return err
	}
	first := t.out == 0 && !t.a.st.oldRules // format 0 makes no exception for the first item
	if t.out += uint64(len(item.Key) + len(item.Value)); t.out > t.a.limits.responseBytes && !first {
		return exceeded(command.Response)
	}
	res.Items = append(res.Items, item)
	return t.a.returns(int(t.out))
}

// looked counts a key that was found in a range.
func (t *txnRun) looked(key []byte) error {
	if t.onLong != nil && t.keys > 0 && t.keys%longReadKeys == 0 {
		if err := t.onLong(); err != nil {
			return err
		}
	}
	t.keys++
	t.bytes += uint64(len(key))
	if t.keys > t.a.limits.rangeKeys || t.bytes > t.a.limits.rangeBytes {
		return exceeded(command.Range)
	}
	return nil
}

// checkRead returns ErrTxnTooLarge if the transaction has read too much.
func (t *txnRun) checkRead() error {
	if a := t.a; a.limitsReads() && a.done.read-a.began.read > a.limits.txnRead {
		return exceeded(command.Read)
	}
	return nil
}

// each returns the live keys in the range, in order, with their versions. They are valid only until
// the next one. The caller must not stage any changes before the loop has ended. If an error occurs,
// each stores it in err and ends.
func (t *txnRun) each(r kv.Range, reverse bool, err *error) iter.Seq2[[]byte, *row.Version] {
	return func(yield func([]byte, *row.Version) bool) {
		if key, ok := r.Single(); ok {
			v, verr := t.a.newest([]byte(key))
			if *err = verr; verr == nil && v.Live() {
				yield([]byte(key), &v)
			}
			return
		}
		if *err = t.checkRead(); *err != nil { // looked does not count the deleted keys in earlier ranges
			return
		}
		from, to, open := r.Bounds()
		for key, v := range t.a.liveKeys([]byte(from), []byte(to), open, reverse, err) {
			if *err = t.looked(key); *err != nil || !yield(key, v) {
				return
			}
		}
		if errors.Is(*err, errTooManyDead) {
			*err = exceeded(command.Dead)
		}
	}
}

func (t *txnRun) get(op *kv.Op, res *kv.OpResult) (err error) {
	found := func(key []byte, v *row.Version) (more bool, err error) {
		switch {
		case op.CountOnly:
			res.Count++
			return true, nil
		case op.Limit > 0 && len(res.Items) == op.Limit:
			res.More = true
			return false, nil
		}
		res.Count++
		return true, t.add(res, key, v, op.KeysOnly)
	}
	if op.Reverse && !t.a.skipsDeleted() { // all keys in the range count towards the limits
		keys, err := t.all(op.Range)
		for i, more := len(keys)-1, true; i >= 0 && more && err == nil; i-- {
			more, err = found(keys[i].Key, &keys[i].Version)
		}
		return err
	}
	for key, v := range t.each(op.Range, op.Reverse, &err) {
		if more, err := found(key, v); !more || err != nil {
			return err
		}
	}
	return err
}

// all returns the live keys in the range, in order.
func (t *txnRun) all(r kv.Range) (keys []row.KeyVersion, err error) {
	for key, v := range t.each(r, false, &err) {
		keys = append(keys, row.KeyVersion{Key: slices.Clone(key), Version: *v})
	}
	return keys, err
}

func (t *txnRun) delete(op *kv.Op, res *kv.OpResult) error {
	keys, err := t.all(op.Range)
	for i := 0; i < len(keys) && err == nil; i++ {
		k := &keys[i]
		if op.ReturnPrev {
			err = t.add(res, k.Key, &k.Version, false)
		}
		t.a.removal(t.rev, k.Key, t.sub, &k.Version)
		t.sub++
	}
	res.Count = int64(len(keys))
	return err
}

// holds evaluates a comparison.
func (t *txnRun) holds(c *kv.Compare) (_ bool, err error) {
	if c.Target == kv.TargetUnchanged {
		return t.unchanged(c.Range, uint64(c.Number))
	}
	if key, ok := c.Range.Single(); ok {
		v, err := t.a.newest([]byte(key))
		if err != nil {
			return false, err
		}
		return t.keyHolds(c, []byte(key), &v)
	}
	any := false
	for key, v := range t.each(c.Range, false, &err) {
		any = true
		if ok, err := t.keyHolds(c, key, v); !ok || err != nil {
			return false, err
		}
	}
	if err != nil || any {
		return err == nil, err
	}
	return t.keyHolds(c, nil, &row.Version{})
}

func (t *txnRun) keyHolds(c *kv.Compare, key []byte, v *row.Version) (bool, error) {
	var item kv.Item
	if v.Live() {
		var err error
		if item, err = t.a.item(key, v, c.Target != kv.TargetValue); err != nil {
			return false, err
		}
		if err := t.checkRead(); err != nil {
			return false, err
		}
	} else if c.Target == kv.TargetValue {
		return false, nil
	}
	return c.Holds(&item), nil
}

// unchanged reports whether no key in r was put or deleted after revision since. The result must
// not depend on how much history a member has removed, so unchanged returns false for a compacted
// revision. All history after the compacted revision still exists.
func (t *txnRun) unchanged(r kv.Range, since uint64) (bool, error) {
	a := t.a
	if since < uint64(a.st.Compacted) {
		return false, nil
	}
	if key, ok := r.Single(); ok {
		v, err := a.newest([]byte(key))
		return err == nil && v.Mod <= since, err
	}
	// The changes are read even if the overlay has the answer. Reading counts towards the limits, and members differ in
	// what their overlay holds.
	if t.changed == nil {
		var err error
		if t.changed, err = a.changedSince(t.earliest(t.whole)); err != nil {
			return false, err
		}
	}
	from, to, open := r.Bounds()
	for _, c := range a.over.inRange([]byte(from), []byte(to), open) {
		if c.Mod > since {
			return false, nil
		}
	}
	return !t.changed.tooMany && !t.changed.in(r, since), nil
}

// earliest returns the lowest revision that txn compares any range with, ignoring compacted
// revisions. The changes after it are read only once, for all comparisons.
func (t *txnRun) earliest(txn *kv.Txn) uint64 {
	lowest := uint64(t.a.st.Revision)
	for i := range txn.If {
		c := &txn.If[i]
		if _, one := c.Range.Single(); !one && c.Target == kv.TargetUnchanged && uint64(c.Number) >= uint64(t.a.st.Compacted) {
			lowest = min(lowest, uint64(c.Number))
		}
	}
	for _, branch := range [][]kv.Op{txn.Then, txn.Else} {
		for i := range branch {
			if branch[i].Txn != nil {
				lowest = min(lowest, t.earliest(branch[i].Txn))
			}
		}
	}
	return lowest
}

// changedKeys contains the keys that committed entries have changed after a certain revision, along
// with the newest revision of each.
type changedKeys struct {
	tooMany bool // more than limits.changes or maxChangedBytes were found, so keys is empty
	keys    []string
	newest  []uint64 // in the order of keys
}

// maxChangedBytes limits the total size of the keys that changedSince reads. It is part of the
// format.
const maxChangedBytes = 8 << 20

// in reports whether any key in r was changed after revision since.
func (c *changedKeys) in(r kv.Range, since uint64) bool {
	from, _, _ := r.Bounds()
	first, _ := slices.BinarySearch(c.keys, from)
	n := sort.Search(len(c.keys)-first, func(i int) bool { return !r.Contains(c.keys[first+i]) })
	return n > 0 && slices.Max(c.newest[first:first+n]) > since
}

// changedSince reads the committed changes after a revision. The changes in the open batch are not
// read, because they are in the overlay. They still count towards the limits, because members end
// their Pebble batches at different entries, and the result must not depend on that.
func (a *applier) changedSince(since uint64) (*changedKeys, error) {
	if err := a.mayRead(); err != nil {
		return nil, err
	}
	newest := make(map[string]uint64)
	changes, bytes, maxBytes := uint64(0), 0, maxChangedBytes
	if a.st.oldRules {
		if old, err := a.oldRules().TooOld(since); old || err != nil {
			return &changedKeys{tooMany: true}, err
		}
		maxBytes = math.MaxInt
	}
	for i := range a.over.changes {
		if x := &a.over.changes[i]; x.Mod > since && x.Mod <= uint64(a.st.Revision) {
			changes++
			bytes += len(x.Key)
		}
	}
	var err error
	for k := range row.Keys(a.db, row.NumberKey(row.SpaceChange, since+1), []byte{row.SpaceChange + 1}, &err) {
		a.looked()
		rev, key, err := row.SplitNumberKey(k)
		if err != nil {
			return nil, err
		}
		if rev > uint64(a.st.Revision) { // a read-only transaction may find later changes
			break
		}
		if changes++; changes > a.limits.changes || bytes > maxBytes {
			break
		}
		bytes += len(key)
		newest[string(key)] = rev
	}
	if changes > a.limits.changes || bytes > maxBytes {
		a.hasRead(maxChangesCost) // a fixed cost, because members reach the limits at different changes
		return &changedKeys{tooMany: true}, err
	}
	a.hasRead(min(bytes+int(changes)*keyCost, maxChangesCost))
	c := &changedKeys{keys: slices.Sorted(maps.Keys(newest))}
	for _, key := range c.keys {
		c.newest = append(c.newest, newest[key])
	}
	return c, err
}
