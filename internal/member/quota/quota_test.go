package quota

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// TestGrows checks which operations may make the state grow, and are therefore subject to the
// quota.
func TestGrows(t *testing.T) {
	del, put := kv.DeleteOp(kv.Key("k")), kv.SetOp("k", nil)
	txn := func(then, otherwise []kv.Op) *command.Op {
		return &command.Op{Kind: command.Txn, Txn: &kv.Txn{Then: then, Else: otherwise}}
	}
	nested := func(op kv.Op) kv.Op { return kv.TxnOp(kv.Txn{Else: []kv.Op{kv.TxnOp(kv.Txn{Then: []kv.Op{op}})}}) }
	for name, c := range map[string]struct {
		op   *command.Op
		want bool
	}{
		"Set":                         {&command.Op{Kind: command.Set}, true},
		"Add":                         {&command.Op{Kind: command.Add}, true},
		"add far inside":              {txn(nil, []kv.Op{nested(kv.AddOp("k", 1))}), true},
		"Grant":                       {&command.Op{Kind: command.Grant}, true},
		"put":                         {txn([]kv.Op{del, put}, nil), true},
		"put in Else":                 {txn([]kv.Op{del}, []kv.Op{put}), true},
		"put far inside":              {txn([]kv.Op{del}, []kv.Op{nested(put)}), true},
		"empty Txn":                   {txn(nil, nil), false},
		"Txn that deletes":            {txn([]kv.Op{del}, []kv.Op{nested(del)}), false},
		"Txn that reads":              {txn([]kv.Op{kv.GetOp(kv.All())}, nil), false},
		"Delete":                      {&command.Op{Kind: command.Delete}, false},
		"DeleteRange":                 {&command.Op{Kind: command.DeleteRange}, false},
		"Compact":                     {&command.Op{Kind: command.Compact}, false},
		"Revoke":                      {&command.Op{Kind: command.Revoke}, false},
		"Renew":                       {&command.Op{Kind: command.Renew}, false},
		"OpenSession":                 {&command.Op{Kind: command.OpenSession}, false},
		"Epoch":                       {&command.Op{Kind: command.Epoch}, false},
		"Admit":                       {&command.Op{Kind: command.Admit}, false},
		"a kind from a later version": {&command.Op{Kind: 200}, false},
		"Txn with only a test":        {&command.Op{Kind: command.Txn, Txn: &kv.Txn{If: []kv.Compare{kv.Exists("k")}}}, false},
	} {
		if got := c.op.Grows(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// TestLeaderReportExpires checks that the leader's report is valid for three seconds, and that each
// response from the leader renews or withdraws it.
func TestLeaderReportExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &Quota{wake: make(chan struct{}, 1), born: time.Now()}
		at := func(after time.Duration, want bool) {
			t.Helper()
			time.Sleep(after)
			if q.hasWord() != want {
				t.Errorf("after %v: %v", time.Since(q.born), !want)
			}
		}
		at(0, false)
		q.SetOverQuota(false)
		at(0, false)
		q.SetOverQuota(true)
		at(0, true)
		at(2*time.Second, true)
		q.SetOverQuota(true) // the channel is full, but this must not block
		at(wordLasts-1, true)
		at(1, false)
		q.SetOverQuota(true)
		at(time.Second, true)
		q.SetOverQuota(false)
		at(0, false)
	})
}

// TestQuotaHysteresis checks that writes are refused as soon as the quota is reached, but not
// accepted again until the state is well below it.
func TestQuotaHysteresis(t *testing.T) {
	for _, c := range []struct {
		exceeded bool
		size     int64
		want     bool
	}{{false, 3199, false}, {false, 3200, true}, {true, 3100, true}, {true, 3099, false}, {false, 3150, false}, {true, 3150, true}} {
		if got := exceeds(c.size, 3200, c.exceeded); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
