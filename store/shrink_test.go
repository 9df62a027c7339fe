package store

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store/internal/row"
)

// TestSmallBatchesAfterALargeOne checks that apply gives up the maps that a large batch has grown.
// The time to clear a map, or to range over it, follows the most entries that it has ever had.
func TestSmallBatchesAfterALargeOne(t *testing.T) {
	l := memLoader(t, Options{})
	set := func(i int) *command.Op {
		return &command.Op{Kind: command.Set, Key: fmt.Append(nil, "k", i), TTL: 60_000}
	}
	var ops []*command.Op
	for i := range 1000 {
		id := uint64(i + 1)
		ops = append(ops, set(i), &command.Op{Kind: command.Recreate, Lease: id, TTL: 60_000},
			&command.Op{Kind: command.Set, Key: fmt.Append(nil, "ka", i), Lease: id}, &command.Op{Kind: command.Set, Key: fmt.Append(nil, "kb", i), Lease: id})
	}
	a := &l.s.apply.applier
	maps := func() map[string]reflect.Value {
		return map[string]reflect.Value{"changed": reflect.ValueOf(a.leases.changed), "read": reflect.ValueOf(a.leases.read), "keys": reflect.ValueOf(a.leases.keys)}
	}
	l.apply(ops)
	large := maps()
	l.one(&command.Op{Kind: command.DeleteRange, Key: []byte("k"), Open: true})
	for i := range 3 {
		l.one(set(i))
	}
	for name, m := range maps() {
		if m.Pointer() == large[name].Pointer() {
			t.Errorf("the large map %s is still in use", name)
		}
	}
	if n := len(l.s.Leases()); n != 3 || a.st.diskLeases != 3 {
		t.Errorf("readers see %d leases, and apply sees %d", n, a.st.diskLeases)
	}
}

// TestOverlayTouchesOnlyItsChanges plants a key, which a pass over the whole map would find.
func TestOverlayTouchesOnlyItsChanges(t *testing.T) {
	var o overlay
	for i := range maxApplyRows {
		o.add(row.Change{Key: fmt.Sprint(i)})
	}
	o.reset()
	o.byKey["planted"] = 0
	o.add(row.Change{Key: "k"})
	o.add(row.Change{Key: "k"})
	if n := len(o.inRange(nil, nil, true)); n != 1 {
		t.Errorf("a range finds %d keys", n)
	}
	o.reset()
	if _, ok := o.byKey["planted"]; !ok || len(o.byKey) != 1 {
		t.Errorf("after a small batch, the map contains %v", o.byKey)
	}
}
