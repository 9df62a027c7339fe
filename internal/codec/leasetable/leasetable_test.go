package leasetable

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// TestLargeLeases changes one lease back and forth between the packed form and values that are just too large for it.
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

func TestIDsWhileTheTableChanges(t *testing.T) {
	var table Table
	var lasting []kv.LeaseID
	for id := range kv.LeaseID(6 * idsStep) {
		if table.Set(Lease{ID: id}); id%2 == 1 {
			lasting = append(lasting, id)
		}
	}
	var deleting sync.WaitGroup
	deleting.Go(func() {
		for _, id := range lasting {
			table.Lock()
			table.Delete(id - 1)
			table.Unlock()
		}
	})
	during := slices.DeleteFunc(table.IDs(), func(id kv.LeaseID) bool { return id%2 == 0 })
	deleting.Wait()
	if after := table.IDs(); !slices.Equal(during, lasting) || !slices.Equal(after, lasting) {
		t.Errorf("%d IDs during the deletions and %d after them, want %d", len(during), len(after), len(lasting))
	}
}
