package expiry

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/replkv/replkv"
)

const (
	records   = "record/"
	indexRows = "_index/"
	plainKeys = 10
)

// ttls lie in several classes, and two share a class.
var ttls = []time.Duration{2 * time.Second, 5 * time.Second, 17 * time.Second, 30 * time.Second, 90 * time.Second, time.Hour}

func pick[T any](r *run, from ...T) T { return from[r.rng.IntN(len(from))] }

func plainKey(i int) string { return fmt.Sprint("key/", i) }

func (r *run) anyKey() string    { return plainKey(r.rng.IntN(plainKeys)) }
func (r *run) anyRecord() string { return fmt.Sprint(r.rng.IntN(3)) }

// anyLease returns the lease of a key, of a record or of the last Grant, which may have ended. It
// may return nil.
func (r *run) anyLease() *lease {
	ofKey := r.items[r.anyKey()].lease
	return pick(r, ofKey, ofKey, ofKey, r.items[records+r.anyRecord()].lease, r.lastGrant)
}

// anyPut returns a Set with any combination of the options for leases.
func (r *run) anyPut(key string) replkv.Op {
	op := replkv.SetOp(key, fmt.Append(nil, r.rng.IntN(1000)))
	op.KeepLease = r.rng.IntN(5) == 0
	switch n := r.rng.IntN(10); {
	case n < 6:
		op.TTL = pick(r, ttls...)
	case n < 9:
		if l := r.anyLease(); r.leases[l] {
			op.Lease = l.id
		}
	}
	return op
}

func (r *run) anyAdd(key string) replkv.Op {
	op, put := replkv.AddOp(key, 1), r.anyPut(key)
	op.TTL, op.Lease = put.TTL, put.Lease
	return op
}

func options(op replkv.Op) []replkv.SetOption {
	opts := []replkv.SetOption{replkv.WithLease(op.Lease)}
	if op.TTL != 0 {
		opts = append(opts, replkv.TTL(op.TTL))
	}
	if op.KeepLease {
		opts = append(opts, replkv.KeepLease())
	}
	return opts
}

func errorOf[T any](_ T, err error) error { return err }

// write makes a call that must have the effects of ops.
func (r *run) write(call func() error, ops ...replkv.Op) {
	for _, op := range ops[:min(len(ops), 4)] {
		r.note("  %v: TTL %v, lease %d, keep %t", op, op.TTL, op.Lease, op.KeepLease)
	}
	called := time.Now()
	r.check(call())
	r.expect(r.plan(r.format, called, ops))
}

func (r *run) put(op replkv.Op) {
	key, _ := op.Range.Single()
	r.write(func() error { return errorOf(r.db().Set(r.ctx, key, op.Value, options(op)...)) }, op)
}

func (r *run) commit(ops ...replkv.Op) {
	r.write(func() error { return errorOf(r.db().Txn(r.ctx, replkv.Txn{Then: ops})) }, ops...)
}

func (r *run) set() { r.put(r.anyPut(r.anyKey())) }

func (r *run) add() {
	key := r.anyKey()
	op := r.anyAdd(key)
	r.write(func() error { return errorOf(r.db().Add(r.ctx, key, op.Delta, options(op)...)) }, op)
}

func (r *run) deleteKey() {
	key := r.anyKey()
	r.write(func() error { return errorOf(r.db().Delete(r.ctx, key)) }, replkv.DeleteOp(replkv.Key(key)))
}

func (r *run) deleteRange() {
	first := r.rng.IntN(plainKeys - 3)
	keys := replkv.Between(plainKey(first), plainKey(first+3))
	r.write(func() error { return errorOf(r.db().DeleteRange(r.ctx, keys)) }, replkv.DeleteOp(keys))
}

func (r *run) anyOp(key string) replkv.Op {
	put := r.anyPut(key)
	return pick(r, put, put, r.anyAdd(key), replkv.DeleteOp(replkv.Key(key)))
}

func (r *run) txn() {
	var ops []replkv.Op
	for _, i := range r.rng.Perm(plainKeys)[:2+r.rng.IntN(3)] {
		ops = append(ops, r.anyOp(plainKey(i)))
	}
	r.commit(ops...)
}

// share attaches a second key to the lease of a TTL, and changes or deletes the first key.
func (r *run) share() {
	keys := r.rng.Perm(plainKeys)
	first := plainKey(keys[0])
	create, join := replkv.SetOp(first, []byte("1")), replkv.SetOp(plainKey(keys[1]), []byte("2"))
	create.TTL = pick(r, ttls...)
	r.put(create)
	join.Lease = r.items[first].lease.id
	switch r.rng.IntN(3) {
	case 0:
		r.commit(join, r.anyOp(first))
	case 1: // the lease may have no key between the steps
		r.commit(r.anyOp(first), join)
	default:
		r.put(join)
		r.commit(r.anyOp(first))
	}
	r.describe(r.byID[join.Lease])
}

func (r *run) table() replkv.IndexedTable[int] {
	return replkv.IndexedTable[int]{Store: r.db(), Prefix: records, Indexes: []replkv.Index[int]{
		{Name: "value", Values: func(n int) []string { return []string{fmt.Sprint(n)} }},
	}}
}

func (r *run) setRecord() {
	key := r.anyRecord()
	value := r.rng.IntN(2)
	op := r.anyPut(records + key)
	op.Value = fmt.Append(nil, value)
	r.write(func() error { return errorOf(r.table().Set(r.ctx, key, value, options(op)...)) }, op)
}

func (r *run) deleteRecord() {
	key := r.anyRecord()
	r.write(func() error { return errorOf(r.table().Delete(r.ctx, key)) }, replkv.DeleteOp(replkv.Key(records+key)))
}

func (r *run) grant() {
	ttl := pick(r, ttls...)
	if l := r.anyLease(); r.leases[l] {
		if _, err := r.db().Grant(r.ctx, ttl, replkv.WithLeaseID(l.id)); !errors.Is(err, replkv.ErrConflict) {
			r.t.Fatalf("Grant with the ID of %v: %v", l, err)
		}
	}
	called := time.Now()
	id, err := r.db().Grant(r.ctx, ttl)
	r.check(err)
	r.lastGrant = r.newLease(ttl, called)
	r.lastGrant.granted = true
	r.learnID(r.lastGrant, id)
}

// found checks the error of a call for a lease, and reports whether the lease exists.
func (r *run) found(l *lease, err error) bool {
	r.note("  %v: %v", l, err)
	if r.leases[l] {
		r.check(err)
	} else if !errors.Is(err, replkv.ErrLeaseNotFound) {
		r.t.Fatalf("%v has ended, but the call returns %v", l, err)
	}
	return r.leases[l]
}

func (r *run) keepAlive(l *lease) {
	called := time.Now()
	ttl, err := r.db().KeepAliveOnce(r.ctx, l.id)
	if !r.found(l, err) {
		return
	}
	if ttl != l.ttl {
		r.t.Fatalf("the keep-alive of %v returns %v", l, ttl)
	}
	l.kept = true
	l.renew(called)
}

func (r *run) describe(l *lease) {
	asked := time.Now()
	info, err := r.db().TimeToLive(r.ctx, l.id, replkv.WithKeys())
	if !r.found(l, err) {
		return
	}
	r.sameLease(info, asked)
	want := slices.AppendSeq(r.rowsOf(l), maps.Keys(l.keys))
	slices.Sort(want)
	if !slices.Equal(info.Keys, want) {
		r.t.Fatalf("%v has the keys %q, want %q", l, info.Keys, want)
	}
}

// revoke also checks that no call can revive the lease.
func (r *run) revoke(l *lease) {
	if r.found(l, r.db().Revoke(r.ctx, l.id)) {
		r.expect(r.end(l))
	}
	r.keepAlive(l)
	r.describe(l)
	r.found(l, errorOf(r.db().Set(r.ctx, "refused", nil, replkv.WithLease(l.id))))
}

func onAnyLease(call func(*run, *lease)) func(*run) {
	return func(r *run) {
		if l := r.anyLease(); l != nil {
			call(r, l)
		}
	}
}
