package txnlimit

import (
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestReachable(t *testing.T) {
	set := kv.SetOp("k", nil)
	leased := kv.SetOp("k", nil)
	count := kv.GetOp(kv.Prefix("p"))
	leased.Lease, count.CountOnly = 7, true
	for _, c := range []struct {
		txn    kv.Txn
		format kv.Format
		want   Set
	}{
		{kv.Txn{If: []kv.Compare{kv.Absent("k")}, Then: []kv.Op{set}}, 4, 0},
		{kv.Txn{Then: []kv.Op{set}, Else: []kv.Op{kv.GetOp(kv.Key("k"))}}, 4, Response},
		{kv.Txn{If: []kv.Compare{{Range: kv.Key("k"), Target: kv.TargetValue}}}, 4, Read},
		{kv.Txn{Then: []kv.Op{count}}, 4, Range | Read},
		{kv.Txn{Then: []kv.Op{kv.DeleteOp(kv.Prefix("p"))}}, 2, Range},
		{kv.Txn{Then: []kv.Op{{Kind: kv.OpTxn, Txn: &kv.Txn{Then: []kv.Op{leased}}}}}, 4, Lease},
		{kv.Txn{Then: []kv.Op{leased, count}}, 1, Lease1 | Range | Dead},
	} {
		if got := Reachable(&c.txn, c.format); got != c.want {
			t.Errorf("%v in format %d: got %b, want %b", c.txn, c.format, got, c.want)
		}
	}
}
