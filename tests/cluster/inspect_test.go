package cluster_test

import (
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

func TestInspectAfterCrashShowsWhatTheLogAdds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		on := func(fs disk.FS) replkv.Config { return hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs}) }
		mem := disk.NewMem()
		db, err := replkv.Open(on(mem))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		var want replkv.Revision
		for range 20 {
			if want, err = db.Set(t.Context(), "k", nil); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := db.Txn(t.Context(), replkv.Txn{If: []replkv.Compare{replkv.Absent("k")}, Then: []replkv.Op{replkv.SetOp("k", nil)}}); err != nil {
			t.Fatal(err) // its entry adds no revision
		}
		info, err := replkv.Inspect(on(disk.CrashHard(mem)))
		if err != nil || info.Applied == info.LastIndex || info.Revision != want || info.RevisionIsMinimum {
			t.Errorf("%+v, %v; want revision %d from the log", info, err, want)
		}
	})
}
