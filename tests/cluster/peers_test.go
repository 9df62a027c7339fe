package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
)

func TestPeersAndSecretAreChecked(t *testing.T) {
	const list = "x=127.0.0.1:1,y=127.0.0.1:2"
	good := secret.Generate()
	for want, cfg := range map[string]replkv.Config{
		"Secret is empty":                       {Peers: list, ID: "x"},
		"shorter than 32":                       {Peers: list, ID: "x", Secret: "hunter2"},
		"Peers and Addr are empty":              {Secret: good},
		"cannot be combined":                    {Peers: list, ID: "x", Secret: good, InsecurePeers: true},
		"replaces InitialCluster and Join":      {Peers: list, ID: "x", Secret: good, Join: []string{"127.0.0.1:2"}},
		"several entries, " + list + "; set ID": {Peers: list, Secret: good},
		`no member has the ID "z"`:              {Peers: list, ID: "z", Secret: good},
		`member ID "x_1"`:                       {Peers: "x_1=127.0.0.1:1", Secret: good},
		"cannot dial":                           {Peers: "x=0.0.0.0:1", ID: "x", Secret: good},
		"asks for TLS":                          {Peers: "x=https://127.0.0.1:1", InsecurePeers: true},
	} {
		cfg.Dir = t.TempDir()
		if _, err := replkv.Open(cfg); !errors.Is(err, replkv.ErrInvalidConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// The store listens without being told where, and the Config that opens it also restores it.
func TestPeersRestoreAndListen(t *testing.T) {
	addr, err := process.ReserveAddr()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	first, err := replkv.Open(replkv.Config{Dir: t.TempDir()})
	check(err)
	defer first.Close()
	_, err = first.Set(t.Context(), "key", []byte("value"))
	check(err)
	var backup bytes.Buffer
	_, err = first.Backup(t.Context(), &backup)
	check(err)

	cfg := replkv.Config{Dir: t.TempDir(), Peers: "x=" + addr, Secret: secret.Generate(), ElectionTimeout: 100 * time.Millisecond}
	_, err = replkv.Restore(t.Context(), cfg, &backup)
	check(err)
	db, err := replkv.Open(cfg)
	check(err)
	defer db.Close()
	remote, err := client.Dial(client.Config{Endpoints: []string{addr}, Secret: cfg.Secret})
	check(err)
	defer remote.Close()
	if item, err := remote.Get(t.Context(), "key"); err != nil || string(item.Value) != "value" {
		t.Fatalf(`Get(key) from the restored member = %q, %v, want "value"`, item.Value, err)
	}
}

func TestBootstrapMembersAreLimited(t *testing.T) {
	var members []replkv.Member
	for i := range 101 {
		members = append(members, replkv.Member{ID: fmt.Sprint("m", i), Addr: fmt.Sprint("127.0.0.1:", i+1)})
	}
	for n, want := range map[int]error{100: nil, 101: replkv.ErrInvalidConfig} {
		for _, cfg := range []replkv.Config{{Peers: peerlist.Format(members[:n]...)}, {InitialCluster: members[:n], Addr: members[0].Addr}} {
			cfg.Dir = t.TempDir()
			cfg.ID = "m0"
			cfg.InsecurePeers = true
			if err := cfg.Validate(); !errors.Is(err, want) {
				t.Errorf("%d members: got %v, want %v", n, err, want)
			}
		}
	}
}
