package replkv

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/transport/memnet"
)

// openLonely opens one member of a three-member cluster. The other two are never started.
func openLonely(t *testing.T, dir string, change func(*Config)) *DB {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	cfg := Config{Dir: dir, ID: "a", Addr: addr, Listener: l, InsecurePeers: true, RequestTimeout: 200 * time.Millisecond,
		InitialCluster: []Member{{ID: "a", Addr: addr}, {ID: "b", Addr: "127.0.0.1:1"}, {ID: "c", Addr: "127.0.0.1:2"}}}
	if change != nil {
		change(&cfg)
	}
	db, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// TestShutdownWithoutQuorum checks that Shutdown does not wait for a write whose caller has
// already returned.
func TestShutdownWithoutQuorum(t *testing.T) {
	db := openLonely(t, t.TempDir(), nil)
	if _, err := db.Set(t.Context(), "k", nil); !errors.Is(err, ErrNoLeader) || OutcomeOf(err) != OutcomeNotDone {
		t.Errorf("Set: %v", err)
	}
	done := make(chan error, 1)
	go func() { done <- db.Shutdown(context.Background()) }()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(10 * time.Second):
		t.Error("Shutdown hangs")
	}
}

func TestForgottenListen(t *testing.T) {
	db := openLonely(t, t.TempDir(), func(c *Config) {
		c.Listener.Close()
		c.Listener = nil
	})
	if _, err := db.Set(t.Context(), "k", nil); !errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), "set Config.Listen") {
		t.Errorf("Set: %v", err)
	}
}

// TestAbandonedWritesFreeBudget checks that a write no longer counts towards MaxInFlightBytes once
// its caller has returned.
func TestAbandonedWritesFreeBudget(t *testing.T) {
	t.Parallel()
	db := openLonely(t, t.TempDir(), func(c *Config) { c.MaxInFlightBytes = 4 << 20 })
	for range 6 {
		if _, err := db.Set(t.Context(), "k", make([]byte, 1<<20)); !errors.Is(err, ErrNoLeader) {
			t.Fatalf("Set: %v", err)
		}
	}
}

// TestCloseEndsWaits checks that Close ends a read that is waiting for a future revision.
func TestCloseEndsWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openSingle(t, t.TempDir())
		if err := db.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := db.Get(t.Context(), "k", AtLeast(1000))
			done <- err
		}()
		synctest.Wait()
		db.Close()
		select {
		case err := <-done:
			if !errors.Is(err, ErrClosed) {
				t.Error(err)
			}
		case <-time.After(5 * time.Second):
			t.Error("the reader is still waiting")
		}
	})
}

// TestOpenClusterMemberWithoutAddr checks that a cluster member's directory cannot be opened
// without an Addr.
func TestOpenClusterMemberWithoutAddr(t *testing.T) {
	dir := t.TempDir()
	openLonely(t, dir, nil).Close()
	if db, err := Open(Config{Dir: dir, ID: "a"}); !errors.Is(err, ErrInvalidConfig) {
		t.Errorf("Open of a cluster member without Addr: %v", err)
		db.Close()
	}
}

// TestLostLog checks that a member refuses to start if it still has its state but has lost its log,
// which contained its vote.
func TestLostLog(t *testing.T) {
	dir := t.TempDir()
	db := openSingle(t, dir)
	if _, err := db.Set(t.Context(), "k", nil); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(db.Close(), os.RemoveAll(filepath.Join(dir, "log"))); err != nil {
		t.Fatal(err)
	}
	if db, err := Open(Config{Dir: dir}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Open: %v", err)
		db.Close()
	}
}

// TestReopenAfterHalt checks that a member that stopped for a reason other than a disk error
// releases all resources, so that the directory can be reopened.
func TestReopenAfterHalt(t *testing.T) {
	dir := t.TempDir()
	db := openSingle(t, dir)
	if _, err := db.Set(t.Context(), "k", nil); err != nil {
		t.Fatal(err)
	}
	db.node.Raft().Apply([]byte("garbage"), time.Second)
	<-db.Done()
	db.Close()
	if db.left != "" {
		t.Errorf("left: %q", db.left)
	}
	again, err := Open(Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	<-again.Done() // the invalid entry is still in the log, so the member stops again
	if err := again.Err(); !errors.Is(err, ErrCorrupt) {
		t.Error(err)
	}
	again.Close()
}

// TestPeersWithDifferentTokens checks that members with the same InitialCluster but different
// tokens reject each other, and that the error explains why.
func TestPeersWithDifferentTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network, table := memnet.New(), []Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}}
		var dbs []*DB
		for i, token := range []string{"staging", "production"} {
			db, err := Open(onNetwork(t, network, Config{Dir: t.TempDir(), ID: table[i].ID, InitialCluster: table,
				ClusterToken: token, RequestTimeout: 2500 * time.Millisecond}))
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			dbs = append(dbs, db)
		}
		for _, db := range dbs {
			if _, err := db.Set(context.Background(), "k", nil); !errors.Is(err, ErrNoLeader) || !errors.Is(err, ErrWrongCluster) {
				t.Errorf("%s: %v", db.cfg.ID, err)
			}
		}
	})
}
