package store

import (
	"fmt"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestLeaseLimitsByFormat checks that a lease that is full in format 1 has space in format 2, up to
// what one deletion may remove.
func TestLeaseLimitsByFormat(t *testing.T) {
	sweep.Heavy(t)
	l := newLeaseLog(t)
	l.want(command.OK, 1, grantOp(1))
	l.want(command.OK, 1, grantOp(2))
	const keyBytes = 1 << 10
	part := sweep.Size(16, 1) // divides the limits
	limits := &l.s.apply.applier.limits
	for _, n := range []*uint64{&limits.leaseKeys, &limits.leaseBytes, &limits.leaseKeys2, &limits.leaseBytes2} {
		*n /= uint64(part)
	}
	fill := func(lease uint64, width, from, to int) {
		from, to = from/part, to/part
		var ops []*command.Op
		for i := from; i < to; i++ {
			ops = append(ops, leasedOp(fmt.Sprintf("%0*d", width, i), lease))
		}
		for i, res := range l.do(1, ops...) {
			if res.Status != command.OK {
				t.Fatalf("key %d of lease %d: status %d", from+i, lease, res.Status)
			}
		}
	}
	fill(1, 6, 0, MaxLeaseKeys)
	fill(2, keyBytes, 0, MaxLeaseKeyBytes/keyBytes)
	l.want(command.TooLarge, 1, leasedOp("more", 1))
	l.want(command.TooLarge, 1, leasedOp("more", 2))

	l.index++
	raise := &command.Op{Kind: command.Raise, Format: command.Format2}
	if _, err := l.s.Apply([]Entry{encodeEntry(l.index, encodeBatch(command.NoSession, 0, 0, raise))}); err != nil {
		t.Fatal(err)
	}
	fill(1, 6, MaxLeaseKeys, maxRangeKeys)
	fill(2, keyBytes, MaxLeaseKeyBytes/keyBytes, MaxRangeBytes/keyBytes)
	for lease, keys := range map[uint64]uint64{1: maxRangeKeys, 2: MaxRangeBytes / keyBytes} {
		l.want(command.TooLarge, 1, leasedOp("more", lease))
		if res := l.want(command.OK, 1, &command.Op{Kind: command.Revoke, Lease: lease}); res.Deleted != keys/uint64(part) {
			t.Errorf("revoking lease %d deleted %d keys, want %d", lease, res.Deleted, keys/uint64(part))
		}
	}
}

// TestRevokeWritesLeaseOnce checks that a revoke does not write the lease's row again for each key.
func TestRevokeWritesLeaseOnce(t *testing.T) {
	const keys = 100
	l := newLeaseLog(t)
	l.want(command.OK, 1, grantOp(1))
	for i := range keys {
		l.want(command.OK, 1, leasedOp(fmt.Sprint(i), 1))
	}
	e := encodeEntry(l.index+1, encodeBatch(testSession, l.seq+1, l.seq, &command.Op{Kind: command.Revoke, Lease: 1}))
	err := l.s.change(func(a *applier, _ *database) error {
		_, err := a.entry(&e)
		if rows := a.batch.Count(); rows > 3*keys+10 { // the change, and the rows in row.SpaceDeleted and row.SpaceHeld
			t.Errorf("%d rows for %d keys", rows, keys)
		}
		return err
	})
	if _, there, _ := l.s.LeaseKeys(1); err != nil || there {
		t.Errorf("the lease exists: %v, %v", there, err)
	}
}
