package store

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// The tests in this file use a store with 64 values of 1 KiB. Its limits on reads are 1/1024 of the
// real ones.
func readLimited(t *testing.T, format kv.Format) *leaseLog {
	l := newLeaseLog(t)
	l.index++
	if _, err := l.s.Apply([]Entry{encodeEntry(l.index, command.Alone(&command.Op{Kind: command.Raise, Format: format}))}); err != nil || l.s.State().Format() != format {
		t.Fatalf("format %d: %v", l.s.State().Format(), err)
	}
	l.s.opts.limits.txnRead, l.s.opts.limits.batch.read = maxTxnRead>>10, formatLimits.batch.read>>10
	l.s.apply.applier.limits = l.s.opts.limits
	for i := range 64 {
		l.want(command.OK, 1, &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "k/%02d", i), Value: make([]byte, 1<<10)})
	}
	return l
}

func differs(r kv.Range) kv.Compare {
	return kv.Compare{Range: r, Target: kv.TargetValue, Is: kv.NotEqual, Value: []byte("x")}
}

func repeat[T any](n int, v T) []T { return slices.Repeat([]T{v}, n) }

// TestTxnReadLimit checks that a transaction that reads too much fails from format 4 on, and has no
// effect.
func TestTxnReadLimit(t *testing.T) {
	one, ten := differs(kv.Key("k/00")), differs(kv.Prefix("k/0"))
	count := kv.Op{Kind: kv.OpGet, Range: kv.Prefix("k/"), CountOnly: true}
	for name, c := range map[string]struct {
		txn  kv.Txn
		fits bool
	}{
		"up to the limit":     {kv.Txn{If: repeat(32, one)}, true},
		"revisions of values": {kv.Txn{If: repeat(100, kv.Exists("k/00"))}, true},
		"single keys":         {txn: kv.Txn{If: repeat(33, one)}},
		"one range":           {txn: kv.Txn{If: []kv.Compare{differs(kv.Prefix("k/"))}}},
		"several ranges":      {txn: kv.Txn{If: repeat(4, ten)}},
		"nested":              {txn: kv.Txn{Then: repeat(4, kv.TxnOp(kv.Txn{If: []kv.Compare{ten}}))}},
		"its own value":       {txn: kv.Txn{Then: []kv.Op{kv.SetOp("k/00", make([]byte, 1<<10)), kv.TxnOp(kv.Txn{If: repeat(33, one)})}}},
		"its own deletions":   {txn: kv.Txn{Then: append([]kv.Op{kv.DeleteOp(kv.Prefix("k/"))}, repeat(20, count)...)}},
	} {
		for _, format := range []kv.Format{command.Format3, command.Format4} {
			t.Run(fmt.Sprintf("%s/format%d", name, format), func(t *testing.T) {
				l := readLimited(t, format)
				want := command.OK
				var wantErr error
				rev := l.s.State().Revision + 1
				if !c.fits && format >= command.Format4 {
					want = command.TooLarge
					wantErr = kv.ErrTooLarge
					rev--
				}
				if c.txn.ReadOnly() {
					if _, err := l.s.ReadTxn(&c.txn); !errors.Is(err, wantErr) {
						t.Errorf("ReadTxn: %v, want %v", err, wantErr)
					}
				}
				txn := c.txn
				txn.Then = append([]kv.Op{kv.SetOp("done", nil)}, txn.Then...)
				if l.want(want, 1, txnOp(txn)); l.s.State().Revision != rev {
					t.Errorf("revision %d, want %d", l.s.State().Revision, rev)
				}
			})
		}
	}
}

// TestSpaceForReads repeats operations that read much and return nothing, in one batch and in the
// batches of one entry.
func TestSpaceForReads(t *testing.T) {
	for name, c := range map[string]struct {
		op     *command.Op
		status command.OpStatus
		tried  int // how many reach the limit of a batch
	}{
		"comparison":      {txnOp(kv.Txn{If: []kv.Compare{differs(kv.Key("k/00"))}}), command.OK, 16},
		"refused compare": {txnOp(kv.Txn{If: []kv.Compare{differs(kv.Prefix("k/"))}}), command.TooLarge, 1},
		"keys":            {txnOp(kv.Txn{Then: []kv.Op{{Kind: kv.OpGet, Range: kv.Prefix("k/"), CountOnly: true}}}), command.OK, 8},
		"changes":         {txnOp(kv.Txn{If: []kv.Compare{kv.Unchanged(kv.Prefix("other/"), 1)}}), command.OK, 8},
		"refused add":     {&command.Op{Kind: command.Add, Key: []byte("k/00"), Delta: 1}, command.NotInteger, 16},
		"refused get":     {txnOp(kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key("k/00")), {Kind: kv.OpSet, Range: kv.Key("a"), Lease: 7}}}), command.LeaseNotFound, 16},
		"refused delete":  {&command.Op{Kind: command.DeleteRange, Key: []byte("k/"), Open: true, ReturnPrev: true, MaxKeys: 3}, command.TooLarge, 4},
	} {
		for _, format := range []kv.Format{command.Format3, command.Format4} {
			t.Run(fmt.Sprintf("%s/format%d", name, format), func(t *testing.T) {
				const n = 40
				c := c
				l := readLimited(t, format)
				tried := c.tried
				if format < command.Format4 {
					tried = n
					if c.status == command.TooLarge && c.op.Kind == command.Txn {
						c.status = command.OK
					}
				}
				var got []command.OpStatus
				for _, r := range l.do(1, append(repeat(n, c.op), setOp("p", "v"))...) {
					got = append(got, r.Status)
				}
				if want := slices.Concat(repeat(tried, c.status), repeat(n-tried, command.NoSpace), repeat(1, command.OK)); !slices.Equal(got, want) {
					t.Errorf("in one batch: %v, want %v", got, want)
				}

				var batches [][]byte
				for i := range uint64(n) {
					batches = append(batches, encodeBatch(testSession, l.seq+1+i, l.seq, c.op))
				}
				res, err := l.s.Apply([]Entry{encodeEntry(l.index+1, batches...)})
				if err != nil {
					t.Fatal(err)
				}
				for i, b := range res[0].Batches {
					if crowded := b.Status == command.Crowded; crowded != (i >= tried) || !crowded && b.Ops[0].Status != c.status {
						t.Fatalf("batch %d of one entry: %+v", i, b)
					}
				}
			})
		}
	}
}

// TestLimitedGetAfterSets checks that a get with a limit does not copy all keys that the open batch
// has changed.
func TestLimitedGetAfterSets(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	const n = 500
	var txn kv.Txn
	for i := range n {
		txn.Then = append(txn.Then, kv.SetOp(fmt.Sprint("key/", i), nil))
	}
	txn.Then = append(txn.Then, repeat(n, kv.Op{Kind: kv.OpGet, Range: kv.Prefix("key/"), Limit: 1})...)
	l := newLeaseLog(t)
	l.index++
	if _, err := l.s.Apply([]Entry{encodeEntry(l.index, command.Alone(raiseOp))}); err != nil {
		t.Fatal(err)
	}
	if allocs := testing.AllocsPerRun(1, func() { l.want(command.OK, 1, txnOp(txn)) }); allocs > n*n/4 {
		t.Errorf("%d gets have made %v allocations", n, allocs)
	}
}

// TestReadsDoNotDependOnGrouping applies a change and conflicting transactions in one call and in
// two. In one call, the change is still in the open batch.
func TestReadsDoNotDependOnGrouping(t *testing.T) {
	conflicts := txnOp(kv.Txn{If: []kv.Compare{kv.Unchanged(kv.Prefix("p"), 1)}, Else: []kv.Op{kv.SetOp("else", nil)}})
	var states []State
	for _, perCall := range []int{1, 2} {
		l := readLimited(t, command.Format4)
		entries := []Entry{
			encodeEntry(l.index+1, encodeBatch(testSession, l.seq+1, l.seq, setOp("p", "v"))),
			encodeEntry(l.index+2, encodeBatch(testSession, l.seq+2, l.seq, repeat(40, conflicts)...)),
		}
		for group := range slices.Chunk(entries, perCall) {
			if _, err := l.s.Apply(group); err != nil {
				t.Fatal(err)
			}
		}
		states = append(states, l.s.State())
	}
	if states[0] != states[1] {
		t.Errorf("the states differ; their revisions are %d and %d", states[0].Revision, states[1].Revision)
	}
}
