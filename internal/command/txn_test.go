package command

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// randomTxn returns a transaction whose numbers and lengths take different numbers of bytes.
func randomTxn(r *rand.Rand, depth int) *kv.Txn {
	number := func() int64 { return r.Int64() >> r.IntN(64) }
	text := func() string { return strings.Repeat("x", r.IntN(300)) }
	keys := func() kv.Range {
		k := text()
		return []kv.Range{{}, kv.Key(k), kv.Prefix(k), kv.From(k), kv.Between(k, text())}[r.IntN(5)]
	}
	branch := func() (ops []kv.Op) {
		for range r.IntN(5) {
			op := kv.Op{
				Kind:  []kv.OpKind{kv.OpSet, kv.OpAdd, kv.OpGet, kv.OpDelete, kv.OpTxn}[r.IntN(min(5, 4+depth))],
				Range: keys(),
				Value: []byte(text()),
				Lease: kv.LeaseID(number()),
				TTL:   time.Duration(number() * r.Int64N(2)),
				Delta: number() * (1 - 2*r.Int64N(2)),
				Limit: int(number()),
			}
			if op.Kind == kv.OpTxn {
				op.Txn = randomTxn(r, depth-1)
			}
			ops = append(ops, op)
		}
		return ops
	}
	t := &kv.Txn{Then: branch(), Else: branch()}
	for range r.IntN(3) * r.IntN(100) {
		c := kv.ValueIs("k", []byte(text()))
		if r.IntN(2) == 0 {
			c = kv.Unchanged(keys(), kv.Revision(number()))
		}
		t.If = append(t.If, c)
	}
	return t
}

func TestTxnLen(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 1000 {
		txn := randomTxn(r, 2)
		if got, want := txnLen(txn), len(AppendTxn(nil, txn)); got != want {
			t.Fatalf("transaction %d: txnLen is %d, but the encoding has %d bytes", i, got, want)
		}
	}
	op := &Op{Kind: Txn, Txn: randomTxn(r, 2)}
	if n := testing.AllocsPerRun(100, func() { OpLen(op) }); n > 0 {
		t.Errorf("OpLen allocates %v times", n)
	}
}

func TestDraftsEncodeLikeBatches(t *testing.T) {
	var batches [][]byte
	var drafts []Draft
	for _, op := range goldenOps() {
		head := AppendBatchHeader(nil, goldenSession, 2, 1, 2)
		d := Draft{Head: head, Ops: []*Op{&op, &op}}
		want := AppendOp(AppendOp(bytes.Clone(head), &op), &op)
		if !bytes.Equal(d.Encode(), want) || d.Size() != len(want) {
			t.Errorf("the draft with %s differs from the batch", describe(&op))
		}
		batches = append(batches, want)
		drafts = append(drafts, d)
	}
	got := AppendEnvelope(nil, Envelope{Batches: batches[:1]}, drafts[1:]...)
	if !bytes.Equal(got, AppendEnvelope(nil, Envelope{Batches: batches})) {
		t.Error("the envelopes differ")
	}
}
