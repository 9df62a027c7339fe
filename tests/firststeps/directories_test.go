package firststeps

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// fill writes the key k, closes the members, and returns a backup.
func (s *site) fill(dbs ...*replkv.DB) *bytes.Reader {
	var backup bytes.Buffer
	s.must(errOf(dbs[0].Set(s.Context(), "k", nil)))
	s.must(errOf(dbs[0].Backup(s.Context(), &backup)))
	for _, db := range dbs {
		s.must(db.Close())
	}
	return bytes.NewReader(backup.Bytes())
}

// advised returns the group of pattern in a refusal.
func (s *site) advised(err error, pattern string) string {
	s.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(fmt.Sprint(err))
	if m == nil {
		s.Fatalf("got %v, want advice like %s", err, pattern)
	}
	return m[len(m)-1]
}

// TestDirectories tries each cell of the table in docs/local.md, and follows the advice of
// each refusal.
func TestDirectories(t *testing.T) {
	sweep.Heavy(t)
	for _, dir := range []struct {
		kind, id string
		create   func(*site)
	}{
		{"empty", "", func(*site) {}},
		{"single", "local", func(s *site) { s.fill(s.open(s.alone("a"))) }},
		{"address", "a", func(s *site) { s.fill(s.open(s.listed("a", "a", "a=old:1"))) }},
		{"restored", "1", func(s *site) {
			s.must(errOf(replkv.Restore(s.Context(), s.listed("a", "1", "1=old:1"), s.fill(s.open(s.alone("old"))))))
		}},
		{"recovered", "r", func(s *site) {
			s.fill(s.open(s.alone("old")))
			s.must(errOf(replkv.Recover(s.Context(), s.listed("a", "r", "r=old:1"), "old")))
		}},
		{"member", "a", func(s *site) {
			dbs, _ := s.cluster()
			s.fill(dbs...)
		}},
	} {
		for _, settings := range []string{"alone", "port", "list", "id", "token", "restore"} {
			run(t, dir.kind+"/"+settings, func(s *site) {
				dir.create(s)
				cfg := s.alone("a")
				used := dir.id != ""
				member := dir.kind == "member"
				refusal := func() error { return errOf(s.try(cfg)) }
				switch settings {
				case "port", "list":
					if cfg = s.listed("a", "a", map[string]string{"port": "a=a:1", "list": three}[settings]); cmp.Or(dir.id, "a") != "a" {
						err := refusal()
						cfg.ID, cfg.Peers = s.advised(err, `ID "(.+?)"`), s.advised(err, `Peers "(.+?)"`)
					}
				case "id":
					if cfg.ID = "other"; used {
						cfg.ID = s.advised(refusal(), `set ID "(.+?)"`)
					}
				case "token":
					if cfg.ClusterToken = "other"; used {
						cfg.ClusterToken = s.advised(refusal(), `ClusterToken.* or none()`)
					}
				case "restore":
					backup := s.fill(s.open(s.alone("source")))
					_, err := replkv.Restore(s.Context(), cfg, backup)
					if used {
						s.advised(err, "choose another Dir")
						backup.Seek(0, 0)
						_, err = replkv.Restore(s.Context(), s.alone("another"), backup)
					}
					s.must(err)
					used = true
				}
				if member && cfg.Peers == "" {
					err := refusal()
					s.must(errOf(replkv.Recover(s.Context(), s.alone("new"), s.advised(err, `recover --dir NEW (\S+)`))))
					s.must(errOf(s.open(s.alone("new")).Get(s.Context(), "k")))
					cfg = s.listed("a", s.advised(err, `ID "(.+?)"`), s.advised(err, `Peers "(.+?)"`))
				}
				dbs := []*replkv.DB{s.open(cfg)}
				if member || settings == "list" {
					list := cfg.ID + three[1:]
					dbs = append(dbs, s.open(s.listed("b", "b", list)), s.open(s.listed("c", "c", list)))
				}
				if settings != "port" { // it has fewer members than Voters
					s.healthy(dbs...)
				}
				for _, db := range dbs {
					if _, err := db.Set(s.Context(), "k", nil, replkv.IfAbsent()); used && !errors.Is(err, replkv.ErrConflict) || !used && err != nil {
						s.Errorf("the key must exist: %v; got %v", used, err)
					}
					used = true
				}
				s.must(dbs[0].Close())
				if _, err := s.try(s.alone("a")); (err == nil) != (len(dbs) == 1) {
					s.Errorf("Dir alone, after there were %d members: %v", len(dbs), err)
				}
			})
		}
	}
}

func TestAdviceForPort(t *testing.T) {
	run(t, "single", func(s *site) {
		s.fill(s.open(s.alone("a")))
		cfg := s.listed("a", "a", three)
		cfg.Secret = ""
		s.advised(cfg.Validate(), "REPLKV_SECRET")
		cfg = s.alone("a")
		cfg.Secret = s.secret
		cfg.Peers = s.advised(cfg.Validate(), `Peers "(.+?)"`)
		cfg.Listener, _ = s.net.Listen("a:1")
		cfg.Dial = func(_ context.Context, addr string) (net.Conn, error) {
			s.Error("the store dials", addr)
			return nil, net.ErrClosed
		}
		db, err := replkv.Open(cfg)
		s.must(err)
		defer db.Close()
		time.Sleep(15 * time.Second)
		s.healthy(db)
	})
}

func TestSingleStoresInOneList(t *testing.T) {
	run(t, "three", func(s *site) {
		var dbs []*replkv.DB
		for _, id := range []string{"a", "b", "c"} {
			cfg := s.alone(id)
			cfg.ID = id
			s.fill(s.open(cfg))
			dbs = append(dbs, s.open(s.listed(id, id, three)))
		}
		for _, db := range dbs {
			s.await("the verdict", func() bool {
				h := db.Status().Health
				return h.Cause == replkv.CauseTwoClusters && h.State == replkv.Unavailable
			})
			s.advised(errOf(db.Get(s.Context(), "k")), "export --local")
			s.must(errOf(db.Get(s.Context(), "k", replkv.Local())))
		}
		s.must(errors.Join(dbs[1].Close(), dbs[2].Close(), s.fs.Rename("b", "b.old"), s.fs.Rename("c", "c.old")))
		s.healthy(dbs[0], s.open(s.listed("b", "b", three)), s.open(s.listed("c", "c", three)))
	})
}

func TestStrayFiles(t *testing.T) {
	for name, ignored := range map[string]bool{".gitkeep": true, ".DS_Store": true, "Thumbs.db": true, ".git": false, ".env": false, "notes": false} {
		run(t, name, func(s *site) {
			for _, dir := range []string{"a", "b"} {
				s.must(errors.Join(disk.MkdirAll(s.fs, dir), disk.Mark(s.fs, dir+"/"+name)))
			}
			s.advised(errOf(replkv.Restore(s.Context(), s.alone("b"), strings.NewReader("no backup"))), "Restore")
			_, opened := s.try(s.alone("a"))
			_, restored := replkv.Restore(s.Context(), s.alone("b"), s.fill(s.open(s.alone("source"))))
			if (opened == nil) != ignored || (restored == nil) != ignored {
				s.Errorf("Open: %v; Restore: %v", opened, restored)
			}
			s.must(errors.Join(errOf(s.fs.Stat("a/"+name)), errOf(s.fs.Stat("b/"+name))))
		})
	}
}
