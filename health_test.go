package replkv

//lint:file-ignore SA1019 replkv itself may use these names

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/replkv/replkv/store/disk"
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
	var members []Member
	var listeners []net.Listener
	for _, id := range []string{"a", "b"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		members, listeners = append(members, Member{ID: id, Addr: l.Addr().String()}), append(listeners, l)
	}
	start := func(i int, cfg Config) *DB {
		cfg.Dir, cfg.ID, cfg.Addr, cfg.Listener, cfg.InsecurePeers = "data", members[i].ID, members[i].Addr, listeners[i], true
		cfg.edges().FS = noRepairs{disk.NewMem()}
		db, err := Open(cfg)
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
}
