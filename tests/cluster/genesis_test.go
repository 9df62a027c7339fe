package cluster_test

import (
	"errors"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// TestTornGenesis checks that if a member crashes at any step of its first start, the next start
// completes the remaining steps.
func TestTornGenesis(t *testing.T) {
	sweep.Heavy(t)
	torn := errors.New("torn")
	for _, point := range []string{"genesis-term", "genesis-entry", "genesis-done"} {
		for seed := range uint64(8) {
			fs := disk.NewMem()
			met := false
			_, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs, Failpoint: func(name string) error {
				if name == point {
					met = true
					return torn
				}
				return nil
			}}))
			if !met || !errors.Is(err, torn) {
				t.Fatalf("%s: reached %v, %v", point, met, err)
			}
			db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: disk.Crash(fs, seed)}))
			if err != nil {
				t.Fatalf("after a crash at %s: %v", point, err)
			}
			if rev, err := db.Set(t.Context(), "k", nil); err != nil || rev != 2 {
				t.Errorf("after a crash at %s: revision %d, %v", point, rev, err)
			}
			if err := db.Close(); err != nil {
				t.Error(err)
			}
		}
	}
}
