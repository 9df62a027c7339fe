package quota

import (
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestMoves(t *testing.T) {
	del := kv.DeleteOp(kv.Key("a"))
	set := kv.SetOp("b", nil)
	exists := []kv.Compare{kv.RevisionIs("a", 7)}
	move := kv.Txn{If: exists, Then: []kv.Op{del, set}}
	for name, c := range map[string]struct {
		txn  kv.Txn
		want bool
	}{
		"a move":               {move, true},
		"several":              {kv.Txn{Then: []kv.Op{kv.TxnOp(move), kv.TxnOp(move)}}, true},
		"a put beside them":    {kv.Txn{Then: []kv.Op{kv.TxnOp(move), set}}, false},
		"a key that may lack":  {kv.Txn{Then: move.Then}, false},
		"a key that is absent": {kv.Txn{If: []kv.Compare{kv.RevisionIs("a", 0)}, Then: move.Then}, false},
		"two puts":             {kv.Txn{If: exists, Then: []kv.Op{del, set, del, kv.SetOp("c", nil)}}, false},
		"a put otherwise":      {kv.Txn{If: exists, Then: move.Then, Else: []kv.Op{set}}, false},
		"a large value":        {kv.Txn{If: exists, Then: []kv.Op{del, kv.SetOp("b", make([]byte, movedBytes+1))}}, false},
		"a long key":           {kv.Txn{If: exists, Then: []kv.Op{del, kv.SetOp(strings.Repeat("b", 100), nil)}}, false},
		"an add":               {kv.Txn{If: exists, Then: []kv.Op{del, kv.AddOp("b", 1)}}, false},
	} {
		if moves(&c.txn) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}
