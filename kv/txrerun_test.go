package kv_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// runsBeside returns how often an Update runs that scans the keys c/1, c/3 and c/5. beside is called
// during each run.
func runsBeside(t *testing.T, s kv.KV, opts []kv.ScanOption, beside func(run int) []kv.Op) (runs int) {
	t.Helper()
	commit := func(ops ...kv.Op) {
		for _, op := range ops {
			if _, err := s.Txn(t.Context(), kv.Txn{Then: []kv.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
	}
	commit(kv.DeleteOp(kv.Prefix("c/")), kv.SetOp("c/1", nil), kv.SetOp("c/3", nil), kv.SetOp("c/5", nil))
	_, err := s.Update(t.Context(), func(tx *kv.Tx) error {
		if runs++; runs > 4 {
			return nil
		}
		for _, err := range tx.Scan(kv.Prefix("c/"), opts...) {
			if err != nil {
				return err
			}
		}
		commit(beside(runs)...)
		return tx.Set("total", nil)
	})
	if err != nil {
		t.Fatal(err)
	}
	return runs
}

// TestRerunNoticesEachChange lets the first run fail although its range ends up as it was. So the
// second one is checked by its keys.
func TestRerunNoticesEachChange(t *testing.T) {
	set := func(key string) kv.Op { return kv.SetOp(key, nil) }
	del := func(key string) kv.Op { return kv.DeleteOp(kv.Key(key)) }
	synctest.Test(t, func(t *testing.T) {
		members := replkvtest.NewCluster(t, 1)
		for _, s := range []kv.KV{members.DB(0), members.Client(0)} {
			for name, c := range map[string]struct {
				opts     []kv.ScanOption
				ops      []kv.Op
				conflict bool
			}{
				"a write":                    {nil, []kv.Op{set("c/3")}, true},
				"an insert":                  {nil, []kv.Op{set("c/9")}, true},
				"an insert at the beginning": {nil, []kv.Op{set("c/")}, true},
				"a deletion":                 {nil, []kv.Op{del("c/5")}, true},
				"all are deleted":            {nil, []kv.Op{kv.DeleteOp(kv.Prefix("c/"))}, true},
				"a key is created again":     {nil, []kv.Op{del("c/1"), set("c/1")}, true},
				"a key comes and goes":       {nil, []kv.Op{set("c/4"), del("c/4")}, false},
				"other keys":                 {nil, []kv.Op{set("c"), set("c0")}, false},
				"within the limit":           {[]kv.ScanOption{kv.Limit(2)}, []kv.Op{del("c/3")}, true},
				"beyond the limit":           {[]kv.ScanOption{kv.Limit(2)}, []kv.Op{del("c/5")}, false},
				"within a reverse scan":      {[]kv.ScanOption{kv.Reverse(), kv.Limit(3), kv.KeysOnly()}, []kv.Op{del("c/1")}, true},
			} {
				runs := runsBeside(t, s, c.opts, func(run int) []kv.Op {
					return map[int][]kv.Op{1: {set("c/2"), del("c/2")}, 2: c.ops}[run]
				})
				if want := map[bool]int{false: 2, true: 3}[c.conflict]; runs != want {
					t.Errorf("%T, %s: %d runs, want %d", s, name, runs, want)
				}
			}
		}
	})
}

func TestUpdateScansBesideManyChanges(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		var elsewhere []kv.Op // their keys have more than the 8 MiB that apply looks at
		for i := range 2200 {
			elsewhere = append(elsewhere, kv.SetOp(fmt.Sprint(i, strings.Repeat("x", 4000)), nil))
		}
		if runs := runsBeside(t, replkvtest.Open(t), nil, func(int) []kv.Op { return elsewhere }); runs != 2 {
			t.Errorf("%d runs, want 2", runs)
		}
	})
}
