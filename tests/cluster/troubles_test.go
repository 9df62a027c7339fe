package cluster_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// troubled is a single store or a cluster whose members all have the same trouble.
type troubled struct {
	t       *testing.T
	dbs     []*replkv.DB
	on      atomic.Bool   // whether the trouble lasts
	ended   chan struct{} // closed when it ends
	blocked atomic.Bool   // whether a line of the log has had to wait
	bucket  membucket.Bucket
}

// troubles are what a member must survive. Only the function show is required. It returns true once
// the trouble has had its effect.
var troubles = map[string]struct {
	config func(*troubled, *replkv.Config)
	disk   func(*troubled, disk.FS) disk.FS
	show   func(*troubled) bool
	end    func(*troubled) error
}{
	"slow disk": {
		disk: func(s *troubled, fs disk.FS) disk.FS {
			slow := faultfs.New(fs)
			slow.SetFault(faultfs.Slow(3500*time.Millisecond, func(op faultfs.Op) bool { return s.on.Load() && op.Is(faultfs.Sync, "/log/") }))
			return slow
		},
		show: func(s *troubled) bool { s.write(1); return s.reports(replkv.CauseSlow) },
	},
	"full disk": {
		disk: func(s *troubled, fs disk.FS) disk.FS { return scarceDisk{fs, &s.on} },
		show: func(s *troubled) bool { return errors.Is(s.write(1), replkv.ErrQuota) },
	},
	"quota": {
		config: func(_ *troubled, cfg *replkv.Config) {
			cfg.QuotaBytes = 1 << 20
			cfg.SnapshotLogBytes = 128 << 10 // snapshots flush the state
			cfg.TrailingLogBytes = 64 << 10
		},
		show: func(s *troubled) bool {
			return errors.Is(s.write(200_000), replkv.ErrQuota) && s.reports(replkv.CauseQuota)
		},
		end: func(s *troubled) error {
			res, err := s.dbs[0].DeleteRange(s.t.Context(), replkv.Prefix("k/"))
			return errors.Join(err, s.dbs[0].Compact(s.t.Context(), res.Revision))
		},
	},
	"failing bucket": {
		config: func(s *troubled, cfg *replkv.Config) {
			cfg.Archive.Bucket = &s.bucket
			s.bucket.SetFaults(func(string, string) membucket.Fault {
				if s.on.Load() {
					return membucket.Fail
				}
				return membucket.None
			})
		},
		show: func(s *troubled) bool { return s.write(1) == nil && s.reports(replkv.CauseArchive) },
	},
	"blocked logger": {
		config: func(s *troubled, cfg *replkv.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(&hinderedLog{hinder: func() {
				if s.on.Load() {
					s.blocked.Store(true)
					<-s.ended
				}
			}}, nil))
		},
		show: func(s *troubled) bool { // a scrub is logged
			return s.dbs[0].Scrub(s.t.Context()) == nil && s.blocked.Load() && s.write(1) == nil
		},
	},
}

// write sets a new key to a value that cannot be compressed.
func (s *troubled) write(size int) error {
	value := make([]byte, size)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	_, err := s.dbs[0].Set(s.t.Context(), fmt.Sprint("k/", rand.Uint64()), value)
	return err
}

func (s *troubled) reports(cause replkv.HealthCause) bool {
	return slices.ContainsFunc(s.dbs, func(db *replkv.DB) bool { return db.Status().Health.Cause == cause })
}

// await repeats check until it returns nil.
func (s *troubled) await(when string, check func() error) {
	s.t.Helper()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(end) {
			s.t.Fatalf("the check %s still fails after 2 minutes: %v", when, err)
		}
	}
}

func (s *troubled) healthy() (err error) {
	for _, db := range s.dbs {
		err = errors.Join(err, cluster.CheckHealthy(db))
	}
	return err
}

// TestTroublesPass checks that both of the README's configurations become healthy after each
// trouble, without a restart or a write.
func TestTroublesPass(t *testing.T) {
	sweep.Heavy(t)
	for name, trouble := range troubles {
		for _, mode := range []string{"single", "cluster"} {
			t.Run(mode+"/"+name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					s := &troubled{t: t, ended: make(chan struct{})}
					config := func(_ int, cfg *replkv.Config) {
						if trouble.config != nil {
							trouble.config(s, cfg)
						}
					}
					wrap := func(_ int, fs disk.FS) disk.FS {
						if trouble.disk != nil {
							return trouble.disk(s, fs)
						}
						return fs
					}
					if mode == "single" {
						cfg := replkv.Config{Dir: "data"}
						config(0, &cfg)
						db, err := replkv.Open(hook.WithEdges(cfg, hook.Edges{FS: wrap(0, disk.NewMem()), SegmentBytes: cluster.SegmentBytes}))
						if err != nil {
							t.Fatal(err)
						}
						defer db.Close()
						s.dbs = []*replkv.DB{db}
					} else {
						c := NewCluster(t, 3, patient(time.Second), WithConfig(config), func(c *Cluster) { c.wrap = wrap })
						s.dbs = []*replkv.DB{c.DB(0), c.DB(1), c.DB(2)}
					}
					s.await("before the trouble", func() error { return errors.Join(s.write(1), s.healthy()) })

					s.on.Store(true)
					end := sync.OnceFunc(func() { s.on.Store(false); close(s.ended) })
					defer end()
					s.await("during the trouble", func() error {
						if !trouble.show(s) {
							return fmt.Errorf("it has no effect: %v", s.dbs[0].Status().Health)
						}
						return nil
					})
					time.Sleep(10 * time.Second)
					end()
					if trouble.end != nil {
						if err := trouble.end(s); err != nil {
							t.Fatal(err)
						}
					}

					s.await("after the trouble", s.healthy)
					if err := s.write(1); err != nil {
						t.Errorf("all members are healthy, but a write fails: %v", err)
					}
				})
			})
		}
	}
}
