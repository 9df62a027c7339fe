package command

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
		txn  kv.Txn
		want TxnLimits
	}{
		{kv.Txn{If: []kv.Compare{kv.Absent("k")}, Then: []kv.Op{set}}, 0},
		{kv.Txn{Then: []kv.Op{set}, Else: []kv.Op{kv.GetOp(kv.Key("k"))}}, Response},
		{kv.Txn{If: []kv.Compare{{Range: kv.Key("k"), Target: kv.TargetValue}}}, Read},
		{kv.Txn{Then: []kv.Op{count}}, Range | Read},
		{kv.Txn{Then: []kv.Op{kv.DeleteOp(kv.Prefix("p"))}}, Range | Read},
		{kv.Txn{Then: []kv.Op{{Kind: kv.OpTxn, Txn: &kv.Txn{Then: []kv.Op{leased}}}}}, Lease},
	} {
		if got := ReachableLimits(&c.txn); got != c.want {
			t.Errorf("%v: got %b, want %b", c.txn, got, c.want)
		}
	}
}
