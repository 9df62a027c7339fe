package leasetable

import (
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// TestLargeLeases changes one lease back and forth between the packed form and values that are just
// too large for it.
func TestLargeLeases(t *testing.T) {
	const most = 1<<40 - 1
	fits := Lease{ID: 7, Generation: most, TTL: most * time.Millisecond, Remaining: most * time.Millisecond, Since: most, Keys: 255, KeyBytes: 1<<16 - 1, Own: true}
	var table Table
	for i, grow := range []func(*Lease){
		func(l *Lease) { l.Generation++ },
		func(l *Lease) { l.TTL += time.Millisecond },
		func(l *Lease) { l.Remaining += time.Millisecond },
		func(l *Lease) { l.Since++ },
		func(l *Lease) { l.Keys++ },
		func(l *Lease) { l.KeyBytes++ },
	} {
		grown := fits
		grow(&grown)
		for large, l := range []Lease{fits, grown} {
			table.Set(l)
			if got, ok := table.Get(7); !ok || got != l || table.Len() != 1 || table.large.Len() != large {
				t.Errorf("field %d: got %+v, want %+v; %d are large", i, got, l, table.large.Len())
			}
		}
	}
	table.Delete(7)
	if _, ok := table.Get(7); ok || table.Len()+table.large.Len() != 0 {
		t.Error("the lease is left")
	}
}

func TestWalkWhileTheTableChanges(t *testing.T) {
	const leases = 1000
	var table Table
	for id := range kv.LeaseID(leases) {
		table.Set(Lease{ID: id})
	}
	seen := map[kv.LeaseID]bool{}
	for cursor, even := table.Start(), kv.LeaseID(0); !cursor.Done(); even += 2 {
		for l := range table.Walk(&cursor, 3) {
			seen[l.ID] = true
		}
		table.Delete(even)
	}
	for id := kv.LeaseID(1); id < leases; id += 2 {
		if !seen[id] {
			t.Errorf("the walk has missed lease %d", id)
		}
	}
}
