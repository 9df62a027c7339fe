package store

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// txn returns the result of a transaction.
func (m *model) txn(t *kv.Txn) command.OpResult {
	if t.Validate() != nil {
		return command.OpResult{Status: command.Invalid}
	}
	res, err := m.Txn(t)
	if err != nil {
		return command.OpResult{Status: modelStatus[err]}
	}
	return command.OpResult{Status: command.OK, Response: command.AppendTxnResult(nil, &res)}
}

// modelStatus contains the status for each error of the model.
var modelStatus = map[error]command.OpStatus{kv.ErrTooLarge: command.TooLarge, kv.ErrLeaseNotFound: command.LeaseNotFound,
	kv.ErrNotInteger: command.NotInteger, kv.ErrOverflow: command.Overflow}

// applyOps applies operations as a single log entry and returns their results.
func (s *Store) applyOps(t *testing.T, ops ...*command.Op) []command.OpResult {
	t.Helper()
	index := s.State().Index + 1
	if index == 1 {
		if _, err := s.Apply([]Entry{openSessionEntry(1)}); err != nil {
			t.Fatal(err)
		}
		index++
	}
	res, err := s.Apply([]Entry{encodeEntry(index, encodeBatch(testSession, index, index-1, ops...))})
	if err != nil {
		t.Fatal(err)
	}
	return res[0].Batches[0].Ops
}

func txnOp(txn kv.Txn) *command.Op { return &command.Op{Kind: command.Txn, Txn: &txn} }

// TestTxnTooLarge checks that a transaction that exceeds a limit has no effect. Later operations in
// the same log entry must not see its changes either.
func TestTxnTooLarge(t *testing.T) {
	s := openMem(t, vfs.NewMem())
	s.apply.applier.limits.rangeKeys, s.apply.applier.limits.responseBytes = 3, 100
	set := func(k string, n int) *command.Op {
		return &command.Op{Kind: command.Set, Key: []byte(k), Value: make([]byte, n)}
	}
	s.applyOps(t, set("a", 1), set("b", 1), set("c", 1), set("d", 1), set("big", 200))
	prev := kv.DeleteOp(kv.Between("b", "c"))
	prev.ReturnPrev = true
	for name, last := range map[string]kv.Op{
		"keys":             kv.GetOp(kv.All()),
		"keys counted":     {Kind: kv.OpGet, Range: kv.All(), CountOnly: true},
		"keys backward":    {Kind: kv.OpGet, Range: kv.All(), Limit: 1, Reverse: true},
		"keys deleted":     kv.DeleteOp(kv.Between("b", "e")),
		"bytes":            kv.GetOp(kv.Between("b", "c")),
		"previous":         prev,
		"compared, nested": kv.TxnOp(kv.Txn{If: []kv.Compare{{Range: kv.All(), Target: kv.TargetVersion, Is: kv.Greater}}}),
	} {
		before := s.State().Revision
		r := s.applyOps(t, set("seen", 2), txnOp(kv.Txn{Then: []kv.Op{kv.SetOp("a", []byte("new")), kv.SetOp("seen", nil), kv.SetOp("fresh", nil), last}}),
			txnOp(kv.Txn{If: []kv.Compare{kv.ValueIs("a", []byte{0}), kv.ValueIs("seen", []byte{0, 0}), kv.Absent("fresh")}}))
		if r[1].Status != command.TooLarge || r[1].Response != nil {
			t.Errorf("%s: %+v", name, r[1])
		}
		if res, err := command.DecodeTxnResult(r[2].Response); err != nil || !res.Succeeded {
			t.Errorf("%s: a later operation sees changes of the refused transaction", name)
		}
		if got := s.State().Revision; got != before+1 {
			t.Errorf("%s: revision %d after %d and one Set", name, got, before)
		}
	}
	if r := s.applyOps(t, txnOp(kv.Txn{Then: []kv.Op{{Kind: kv.OpGet, Range: kv.All(), Limit: 3, KeysOnly: true}}})); r[0].Status != command.TooLarge {
		t.Errorf("a Get with a limit of 3, which has to look at 4 keys: %+v", r[0])
	}
	if r := s.applyOps(t, txnOp(kv.Txn{Then: []kv.Op{{Kind: kv.OpGet, Range: kv.All(), Limit: 2}}})); r[0].Status != command.OK {
		t.Errorf("a Get with a limit of 2: %+v", r[0])
	}
	if r := s.applyOps(t, txnOp(kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key("big"))}})); r[0].Status != command.OK {
		t.Errorf("a single large item: %+v", r[0])
	}
}

// TestUnchangedIsBounded checks that a comparison with a revision looks at only a limited number of
// changes. If there are more, the comparison must be false. For a single key, there is no limit.
func TestUnchangedIsBounded(t *testing.T) {
	s := openMem(t, vfs.NewMem())
	s.apply.applier.limits.changes = 5
	set := &command.Op{Kind: command.Set, Key: []byte("other")}
	s.applyOps(t, set)
	since := s.State().Revision
	unchanged := func(r kv.Range) bool {
		res, err := command.DecodeTxnResult(s.applyOps(t, txnOp(kv.Txn{If: []kv.Compare{kv.Unchanged(r, since)}}))[0].Response)
		if err != nil {
			t.Fatal(err)
		}
		return res.Succeeded
	}
	for i := range 6 {
		if got := unchanged(kv.Prefix("k")); got != (i <= 5) {
			t.Errorf("after %d changes: unchanged is %v", i, got)
		}
		s.applyOps(t, set)
	}
	if unchanged(kv.Prefix("k")) || !unchanged(kv.Key("k")) || unchanged(kv.Key("other")) {
		t.Error("wrong result after 6 changes")
	}
	s.applyOps(t, &command.Op{Kind: command.Compact, Revision: uint64(since) + 1})
	if unchanged(kv.Key("k")) {
		t.Error("a comparison with a compacted revision is true")
	}
}

// TestUnchangedIndependentOfBatches checks that the limits of a kv.Unchanged comparison do not
// depend on where Pebble batches end, which differs between members.
func TestUnchangedIndependentOfBatches(t *testing.T) {
	var entries []Entry
	add := func(ops ...*command.Op) {
		index := uint64(len(entries)) + 1
		entries = append(entries, encodeEntry(index, encodeBatch(testSession, index, index-1, ops...)))
	}
	entries = append(entries, openSessionEntry(1))
	for range 12 {
		add(&command.Op{Kind: command.Set, Key: []byte("other")})
	}
	for since := int64(2); since < 14; since++ {
		add(txnOp(kv.Txn{If: []kv.Compare{kv.Unchanged(kv.Prefix("k"), kv.Revision(since))}, Then: []kv.Op{kv.SetOp(fmt.Sprint("then", since), nil)}}))
	}
	chain := func(group int) (State, int) {
		s := openMem(t, vfs.NewMem())
		s.apply.applier.limits.changes = 5
		for i := 0; i < len(entries); i += group {
			if _, err := s.Apply(entries[i:min(i+group, len(entries))]); err != nil {
				t.Fatal(err)
			}
		}
		items, _, _, err := s.Scan(kv.Prefix("then"), Page{})
		if err != nil {
			t.Fatal(err)
		}
		return s.State(), len(items)
	}
	want, n := chain(1)
	if n == 0 || n == 12 {
		t.Fatalf("%d of 12 comparisons hold: the test proves nothing", n)
	}
	for group := 2; group <= len(entries); group++ {
		if got, n := chain(group); got != want {
			t.Fatalf("%d entries at a time: %d comparisons hold, %+v; want %+v", group, n, got, want)
		}
	}
}

// TestManyRangesInTxn checks that reading many ranges hardly takes longer if the same transaction has
// changed many keys.
func TestManyRangesInTxn(t *testing.T) {
	sweep.Alone(t, "compares durations")
	s := openMem(t, vfs.NewMem())
	const keys, ranges = 30_000, 5000
	var set []*command.Op
	for i := range keys {
		set = append(set, &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "k%d", i)})
	}
	remove := []kv.Op{kv.DeleteOp(kv.Prefix("k"))}
	var reads []kv.Op
	for i := range ranges {
		reads = append(reads, kv.GetOp(kv.Prefix(fmt.Sprintf("other/%d/", i))))
	}
	s.apply.applier.limits.rangeKeys = keys
	run := func(ops []kv.Op) (took time.Duration, mb uint64) {
		t.Helper()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		began := time.Now()
		if res := s.applyOps(t, txnOp(kv.Txn{Then: ops}))[0]; res.Status != command.OK {
			t.Fatalf("%+v", res)
		}
		took = time.Since(began)
		runtime.ReadMemStats(&after)
		return took, (after.TotalAlloc - before.TotalAlloc) >> 20
	}
	const tries, slower, maxMB = 3, 3, 200 // for each range, sorting the changed keys again would allocate 2.6 MB
	for try := 1; ; try++ {                // a busy machine may slow down single attempts
		s.applyOps(t, set...)
		removed, _ := run(remove)
		read, _ := run(reads)
		s.applyOps(t, set...)
		looks := s.looks.Load()
		both, mb := run(slices.Concat(remove, reads))
		if n := s.looks.Load() - looks; n < ranges {
			t.Errorf("Progress counted only %d looks", n)
		}
		if mb > maxMB {
			t.Fatalf("the transaction allocated %d MB", mb)
		}
		if both <= slower*(removed+read) {
			return
		}
		if try == tries {
			t.Fatalf("the transaction took %v, but only %v and %v in two parts", both, removed, read)
		}
	}
}
