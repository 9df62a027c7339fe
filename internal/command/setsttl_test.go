package command

import (
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

func TestSetsTTL(t *testing.T) {
	key := []byte("key")
	plain := kv.SetOp("key", nil)
	timed := plain
	timed.TTL = time.Minute
	for name, c := range map[string]struct {
		op   Op
		want bool
	}{
		"Set":               {Op{Kind: Set, Key: key}, false},
		"Set with a TTL":    {Op{Kind: Set, Key: key, TTL: 1000}, true},
		"Add with a TTL":    {Op{Kind: Add, Key: key, TTL: 1000}, true},
		"Grant":             {Op{Kind: Grant, TTL: 1000}, false},
		"Recreate":          {Op{Kind: Recreate, Lease: 1, TTL: 1000, Remaining: 1000}, true},
		"Txn":               {Op{Kind: Txn, Txn: &kv.Txn{Then: []kv.Op{plain}}}, false},
		"a step with a TTL": {Op{Kind: Txn, Txn: &kv.Txn{Else: []kv.Op{kv.TxnOp(kv.Txn{Then: []kv.Op{timed}})}}}, true},
	} {
		other := Alone(&Op{Kind: Delete, Key: key})
		entry := AppendEnvelope(nil, Envelope{Batches: [][]byte{other, Alone(&c.op), other}})
		if got := SetsTTL(entry); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
		if !SetsTTL(entry[1:]) {
			t.Errorf("%s: a damaged entry counts as free of TTLs", name)
		}
	}
}
