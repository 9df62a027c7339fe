package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// TestSpaceForKeys checks the limit on how many keys a batch may read in ranges, whether or not it
// changes them. The operations beyond the limit must have no effect, and the first of them must
// always have space in the next batch.
func TestSpaceForKeys(t *testing.T) {
	l := newLeaseLog(t)
	l.s.apply.applier.limits.batch.keys = 250
	var ops []*command.Op
	for i := range 100 {
		ops = append(ops, &command.Op{Kind: command.Set, Key: fmt.Appendf(nil, "a/%03d", i)})
	}
	l.do(1, ops...)
	refused := &command.Op{Kind: command.DeleteRange, Key: []byte("a/"), To: []byte("a0"), MaxKeys: 99}
	look := &command.Op{Kind: command.Txn, Txn: &kv.Txn{Then: []kv.Op{kv.SetOp("b", nil), {Kind: kv.OpGet, Range: kv.Prefix("a/"), CountOnly: true}}}}
	all := &command.Op{Kind: command.DeleteRange, Key: []byte("a/"), To: []byte("a0")}
	var got []command.OpStatus
	for _, r := range l.do(1, refused, look, look, all) {
		got = append(got, r.Status)
	}
	if want := []command.OpStatus{command.TooLarge, command.OK, command.NoSpace, command.NoSpace}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if item, err := l.s.Get("b", 0); err != nil || item.Version != 1 {
		t.Errorf("%+v, %v", item, err)
	}
	if r := l.want(command.OK, 1, all); r.Deleted != 100 {
		t.Errorf("in the next batch: %+v", r)
	}
}

// TestSpaceForResponses checks the limit on the responses in a batch. Operations for which there is
// no space must succeed in later batches, with complete responses.
func TestSpaceForResponses(t *testing.T) {
	sweep.Heavy(t)
	l := newLeaseLog(t)
	const keys, size = 12, 1 << 20
	var ops []*command.Op
	for i := range keys {
		key := fmt.Appendf(nil, "k%03d", i)
		l.want(command.OK, 1, &command.Op{Kind: command.Set, Key: key, Value: make([]byte, size-100)})
		ops = append(ops, txnOp(kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key(string(key)))}}), &command.Op{Kind: command.Delete, Key: key, ReturnPrev: true})
	}
	ops = append(ops, &command.Op{Kind: command.DeleteRange, Key: []byte("k"), Open: true, ReturnPrev: true})
	rounds := 0
	for ; len(ops) > 0; rounds++ {
		var left []*command.Op
		sum := 0
		for i, r := range l.do(1, ops...) {
			n := len(r.Response) + r.PrevBytes()
			sum += n
			switch {
			case r.Status == command.NoSpace && n == 0 && r.Deleted == 0:
				left = append(left, ops[i])
			case r.Status != command.OK, n < size-100 && ops[i].Kind != command.DeleteRange:
				t.Fatalf("operation %d of %d: status %d, %d bytes", i, len(ops), r.Status, n)
			}
		}
		if sum > formatLimits.batch.bytes || len(left) == len(ops) {
			t.Errorf("%d bytes returned by %d of %d operations", sum, len(ops)-len(left), len(ops))
		}
		ops = left
	}
	if rounds < 8 {
		t.Errorf("everything fit into %d batches", rounds)
	}
	l.want(command.OK, 1, &command.Op{Kind: command.Set, Key: []byte("k")})
	if n := cap(l.s.apply.applier.scratch); n > 2*maxScratch {
		t.Errorf("the applier keeps a buffer of %d bytes", n)
	}
}

// TestCrowded checks that a batch is not applied if earlier batches in the same entry have required
// too much work, even if the batch is only a duplicate whose result is already known. It must
// succeed when it is proposed again.
func TestCrowded(t *testing.T) {
	r := &remotes{t: t, s: openMem(t, vfs.NewMem())}
	for n := range 3 {
		r.open(n)
	}
	r.write(0, 1, 0, &command.Op{Kind: command.Set, Key: []byte("k"), Value: make([]byte, 1<<20-100)})
	read := txnOp(kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key("k"))}})
	heavy := encodeBatch(remoteID(0), 2, 1, read, read, read, read)
	small := encodeBatch(remoteID(1), 1, 0, setOp("small", "v"))
	apply := func(want []command.BatchStatus, batches ...[]byte) {
		t.Helper()
		res, err := r.s.Apply([]Entry{encodeEntry(r.s.State().Index+1, batches...)})
		if err != nil {
			t.Fatal(err)
		}
		var got []command.BatchStatus
		for _, b := range res[0].Batches {
			got = append(got, b.Status)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	r.s.apply.applier.limits.batch.bytes = 2 << 20
	apply([]command.BatchStatus{command.Applied, command.Applied}, heavy, small)
	r.s.apply.applier.limits.batch.bytes = 1 << 19
	heavy = encodeBatch(remoteID(0), 3, 2, read)
	next := encodeBatch(remoteID(1), 2, 1, setOp("small", "v"))
	apply([]command.BatchStatus{command.Applied, command.Crowded, command.Crowded}, heavy, small, next)
	apply([]command.BatchStatus{command.Applied, command.Applied}, small, next)
	if item, err := r.s.Get("small", 0); err != nil || item.Version != 2 {
		t.Errorf("%+v, %v", item, err)
	}
}
