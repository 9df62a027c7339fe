package lease

import (
	"reflect"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// TestMemoryAfterManyLeases checks that the lessor does not keep room for leases that have ended.
func TestMemoryAfterManyLeases(t *testing.T) {
	leases := make([]Lease, 10_000)
	for i := range leases {
		leases[i] = Lease{ID: kv.LeaseID(i + 1), TTL: time.Minute, Remaining: time.Minute}
	}
	l := New(nil)
	l.Begin(1, leases)
	large := reflect.ValueOf(l.leases)
	for _, x := range leases[3:] {
		l.Changed(x, false)
	}
	if len(l.leases) != 3 || len(l.timers) != 3 {
		t.Fatalf("%d leases and %d timers are left", len(l.leases), len(l.timers))
	}
	if kept := reflect.ValueOf(l.leases).Pointer() == large.Pointer(); kept || cap(l.timers) > 100 {
		t.Errorf("there is room for %d timers; the large map is kept: %v", cap(l.timers), kept)
	}
}
