package replkv

//lint:file-ignore SA1019 replkv itself may use these names

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/transport/memnet"
)

// noRepairs is a disk that has no room for another member's state.
type noRepairs struct{ disk.FS }

func (f noRepairs) MkdirAll(dir string, perm os.FileMode) error {
	if filepath.Base(dir) == "fresh" {
		return syscall.ENOSPC
	}
	return f.FS.MkdirAll(dir, perm)
}

// TestLeaderCannotApply has a leader that refuses its state, and a follower that cannot take over, because it
// has no vote.
func TestLeaderCannotApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network, members := memnet.New(), []Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}}
		start := func(i int, cfg Config) *DB {
			cfg.Dir, cfg.ID = "data", members[i].ID
			cfg.edges().FS = noRepairs{disk.NewMem()}
			db, err := Open(onNetwork(t, network, cfg))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { db.Close() })
			return db
		}
		leader := start(0, Config{InitialCluster: members[:1]})
		if _, err := leader.AddNonvoter(t.Context(), "b", members[1].Addr); err != nil {
			t.Fatal(err)
		}
		follower := start(1, Config{Join: []string{members[0].Addr}})
		until(t, "the follower is not healthy", func() bool { return follower.Status().Health.State == Healthy })
		leader.state.Refuse(ErrCorrupt)
		until(t, "the follower is not unavailable because of the leader", func() bool {
			h := follower.Status().Health
			return h.State == Unavailable && strings.Contains(h.Reason, "the leader a cannot apply writes")
		})
	})
}
