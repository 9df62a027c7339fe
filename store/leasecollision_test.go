package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// A transaction creates its leases only at its end, so its keys must not draw their IDs
// independently. In testSession, hashes of the revision 7728 with the changes 6088 and 8633 are
// equal.
func TestKeysOfOneTransactionGetTheirOwnLeases(t *testing.T) {
	sweep.Heavy(t)
	const first, second = 6088, 8633
	for name, rev := range map[string]kv.Revision{"control": 7727, "equal hashes": 7728} {
		t.Run(name, func(t *testing.T) {
			l := newLeaseLog(t)
			l.index++
			if _, err := l.s.Apply([]Entry{encodeEntry(l.index, command.Alone(runsOp))}); err != nil || l.s.State().Format() != command.Format4 {
				t.Fatalf("format %d, %v", l.s.State().Format(), err)
			}
			var earlier []*command.Op
			for range rev - 1 - l.s.State().Revision {
				earlier = append(earlier, leasedOp("earlier", 0))
			}
			l.do(1, earlier...)
			txn := new(kv.Txn)
			for i := range second + 1 {
				txn.Then = append(txn.Then, kv.Op{Kind: kv.OpSet, Range: kv.Key(fmt.Sprint(i)), TTL: time.Minute})
			}
			txn.Then[first].TTL = 24 * time.Hour
			l.want(command.OK, 1, &command.Op{Kind: command.Txn, Txn: txn})
			item, err := l.s.Get(fmt.Sprint(first), 0)
			if err != nil || l.s.State().Revision != rev {
				t.Fatalf("revision %d, %v", l.s.State().Revision, err)
			}
			for _, lease := range l.s.Leases() {
				if lease.ID == item.Lease && (lease.Keys != 1 || lease.TTL != 24*time.Hour) {
					t.Errorf("the key with a TTL of 24h has a lease of %v, with the keys %q", lease.TTL, l.keys(lease.ID))
				}
			}
		})
	}
}
