package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// TestTTLBesideItsLease has the one rule of format 6. Earlier formats must keep their fault, because
// members of earlier releases apply the same log.
func TestTTLBesideItsLease(t *testing.T) {
	shorten := kv.SetOp("old", nil)
	shorten.TTL = 10 * time.Second
	on := func(id kv.LeaseID, op kv.Op) kv.Op {
		op.Lease = id
		return op
	}
	type ops = []kv.Op
	for _, tt := range []struct {
		name   string
		txn    func(id kv.LeaseID) kv.Txn
		names  bool // a step names the lease
		shares bool // that step attaches the key "new"
	}{
		{"attached first", func(id kv.LeaseID) kv.Txn { return kv.Txn{Then: ops{on(id, kv.SetOp("new", nil)), shorten}} }, true, true},
		{"attached last", func(id kv.LeaseID) kv.Txn { return kv.Txn{Then: ops{shorten, on(id, kv.SetOp("new", nil))}} }, true, true},
		{"attached by an Add", func(id kv.LeaseID) kv.Txn { return kv.Txn{Then: ops{shorten, on(id, kv.AddOp("new", 1))}} }, true, true},
		{"nested", func(id kv.LeaseID) kv.Txn {
			return kv.Txn{Then: ops{kv.TxnOp(kv.Txn{Then: ops{shorten}}), kv.TxnOp(kv.Txn{Then: ops{on(id, kv.SetOp("new", nil))}})}}
		}, true, true},
		{"in the other branch", func(id kv.LeaseID) kv.Txn { return kv.Txn{Then: ops{shorten}, Else: ops{on(id, kv.SetOp("new", nil))}} }, true, false},
		{"only compared", func(id kv.LeaseID) kv.Txn {
			return kv.Txn{If: []kv.Compare{{Range: kv.Key("old"), Target: kv.TargetLease, Is: kv.Equal, Number: int64(id)}}, Then: ops{shorten}}
		}, false, false},
		{"another lease", func(kv.LeaseID) kv.Txn { return kv.Txn{Then: ops{on(7, kv.SetOp("other", nil)), shorten}} }, false, false},
	} {
		for format := command.Format4; format <= command.NewestFormat; format++ {
			t.Run(fmt.Sprintf("%s in format %d", tt.name, format), func(t *testing.T) {
				l := newTimedLog(t, Options{}, format)
				l.want(command.OK, 100, grantOp(7))
				l.want(command.OK, 100, ttlOp("old", 3_600_000))
				before := l.leaseOf("old")
				l.want(command.OK, 5000, txnOp(tt.txn(before.ID)))
				checkLeaseRows(t, l.s)

				spares := tt.names && format >= command.Format6
				old, shared := l.leaseOf("old"), l.leaseOf("new")
				if old.TTL != shorten.TTL || (old.ID != before.ID) != spares {
					t.Errorf("the old key had the lease %+v, and now has %+v; want a new lease: %t", before, old, spares)
				}
				switch {
				case !tt.shares:
				case !spares && shared.ID != old.ID:
					t.Errorf("the new key has the lease %+v, want that of the old key, %+v", shared, old)
				case spares && (shared.ID != before.ID || shared.TTL != before.TTL || shared.Deadline() != before.Deadline()):
					t.Errorf("the new key has the lease %+v, want %+v unchanged", shared, before)
				}
			})
		}
	}
}
