package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// initialMember returns the configuration for the only member of a cluster. It neither listens nor
// dials.
func initialMember(dir, addr string) replkv.Config {
	return replkv.Config{Dir: dir, ID: "a", Addr: addr, InitialCluster: []replkv.Member{{ID: "a", Addr: addr}}, InsecurePeers: true, ElectionTimeout: 100 * time.Millisecond}
}

func listeningInitialMember(t *testing.T) replkv.Config {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := initialMember(t.TempDir(), l.Addr().String())
	cfg.Listener = l
	return cfg
}

func openReady(t *testing.T, cfg replkv.Config) *replkv.DB {
	t.Helper()
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if err := db.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return db
}

// TestNewAddresses tries each way in which an address enters the table of members.
func TestNewAddresses(t *testing.T) {
	db := replkvtest.NewCluster(t, 1).DB(0)
	var backup bytes.Buffer
	if _, err := db.Backup(t.Context(), &backup); err != nil {
		t.Fatal(err)
	}
	first := listeningInitialMember(t)
	openReady(t, first).Close()
	old := first.Dir
	for _, addr := range []string{"$(id):1", "a:`id`", "a b:1", "-a:1", "a:1|id", "[fe80::1%$x]:1"} {
		_, add := db.AddNonvoter(t.Context(), "n", addr)
		_, addVoter := db.AddVoter(t.Context(), "n", addr)
		if !errors.Is(add, replkv.ErrInvalidArgument) || !errors.Is(addVoter, replkv.ErrInvalidArgument) {
			t.Errorf("add %s: %v, %v", addr, add, addVoter)
		}
		dir := filepath.Join(t.TempDir(), "new")
		_, found := replkv.Open(initialMember(dir, addr))
		_, restore := replkv.Restore(t.Context(), initialMember(dir, addr), bytes.NewReader(backup.Bytes()))
		_, recovered := replkv.Recover(t.Context(), initialMember(dir, addr), old)
		_, move := replkv.Open(initialMember(old, addr))
		for way, err := range map[string]error{"found": found, "restore": restore, "recover": recovered, "move": move} {
			if !errors.Is(err, replkv.ErrInvalidConfig) {
				t.Fatalf("%s at the invalid address %s returned %v, want ErrInvalidConfig", way, addr, err)
			}
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s left a directory", addr)
		}
	}
}

func TestJoinWithInvalidAddress(t *testing.T) {
	first := listeningInitialMember(t)
	openReady(t, first)
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir(), ID: "b", Addr: "127.0.0.1:$(id)", Join: []string{first.Addr}, InsecurePeers: true})
	if err == nil { // the refusal may arrive before or after Open returns
		defer db.Close()
		select {
		case <-db.Done():
		case <-time.After(30 * time.Second):
		}
		err = db.Err()
	}
	if !errors.Is(err, replkv.ErrInvalidArgument) {
		t.Errorf("the member was not refused: %v", err)
	}
}

// TestExistingAddress checks that a member starts at an address that a new member could not have.
// The address enters the table while the application has its own Dial, which allows it.
func TestExistingAddress(t *testing.T) {
	cfg := initialMember(t.TempDir(), "/run/store:a")
	if _, err := replkv.Open(cfg); !errors.Is(err, replkv.ErrInvalidConfig) {
		t.Fatalf("a new member: %v", err)
	}
	dialing := cfg
	dialing.Dial = func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	openReady(t, dialing).Close()
	if _, err := openReady(t, cfg).AddVoter(t.Context(), cfg.ID, cfg.Addr); err != nil {
		t.Errorf("repeating the change: %v", err)
	}
}
