package firststeps

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/transport/memnet"
)

const three = "a=a:1,b=b:1,c=c:1"

// site has a network and a disk in memory.
type site struct {
	*testing.T
	net    *memnet.Network
	fs     disk.FS
	secret string
}

func run(t *testing.T, name string, test func(*site)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(&site{t, memnet.New(), disk.NewMem(), secret.Generate()}) })
	})
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

// alone returns the settings of the README's first program. Each host has a directory of its name.
func (s *site) alone(host string) replkv.Config {
	return hook.WithEdges(replkv.Config{Dir: host}, hook.Edges{FS: s.fs})
}

func (s *site) listed(host, id, peers string) replkv.Config {
	cfg := s.alone(host)
	cfg.ID = id
	cfg.Peers = peers
	cfg.Voters = 3
	cfg.Secret = s.secret
	return cfg
}

func (s *site) try(cfg replkv.Config) (db *replkv.DB, err error) {
	if cfg.Peers != "" {
		cfg.Dial = s.net.Dialer(cfg.Dir)
		cfg.Listener, err = s.net.Listen(cfg.Dir + ":1")
		s.must(err)
	}
	if db, err = replkv.Open(cfg); err == nil {
		s.Cleanup(func() { db.Close() })
	}
	return db, err
}

func (s *site) open(cfg replkv.Config) *replkv.DB {
	s.Helper()
	db, err := s.try(cfg)
	s.must(err)
	return db
}

// cluster starts three members, and returns their files of refused credentials too.
func (s *site) cluster() (dbs []*replkv.DB, refused []string) {
	for _, id := range []string{"a", "b", "c"} {
		cfg := s.listed(id, id, three)
		cfg.RefusedCredentials = filepath.Join(s.TempDir(), "refused")
		s.must(os.WriteFile(cfg.RefusedCredentials, nil, 0o600))
		dbs, refused = append(dbs, s.open(cfg)), append(refused, cfg.RefusedCredentials)
	}
	s.healthy(dbs...)
	return dbs, refused
}

func (s *site) await(what string, holds func() bool) {
	s.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatal("timed out waiting for", what)
		}
	}
}

func (s *site) healthy(dbs ...*replkv.DB) {
	s.Helper()
	for _, db := range dbs {
		s.must(db.Ready(s.Context()))
		s.await("a healthy member", func() bool { return db.Status().Health.State == replkv.Healthy })
	}
}
