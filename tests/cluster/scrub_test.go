package cluster_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/replkvtest"
)

// scrubbed is a single store with values that do not compress.
type scrubbed struct {
	*replkv.DB
	t   *testing.T
	cfg replkv.Config
}

func newScrubbed(t *testing.T) *scrubbed {
	s := &scrubbed{t: t, cfg: replkv.Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}}
	s.open()
	for i := range 100 {
		if err := s.put(i); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.flush(); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *scrubbed) put(i int) error {
	value := make([]byte, 2000)
	_, _ = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, i))).Read(value)
	_, err := s.Set(s.t.Context(), fmt.Sprint("key", i%100), value)
	return err
}

// flush makes a backup, which writes the state to its files and verifies them.
func (s *scrubbed) flush() error {
	_, err := s.Backup(s.t.Context(), io.Discard)
	return err
}

// open closes the store if it is open, and opens it.
func (s *scrubbed) open() {
	s.t.Helper()
	if s.DB != nil {
		s.Close()
	}
	db, err := replkv.Open(s.cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { db.Close() })
	if err := db.Ready(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	s.DB = db
}

// largest returns the largest file that matches a pattern.
func (s *scrubbed) largest(pattern string) string {
	s.t.Helper()
	names, _ := filepath.Glob(filepath.Join(s.cfg.Dir, pattern))
	if len(names) == 0 {
		s.t.Fatalf("no file matches %s", pattern)
	}
	return slices.MaxFunc(names, func(a, b string) int { return len(s.read(a)) - len(s.read(b)) })
}

func (s *scrubbed) read(name string) []byte {
	b, _ := os.ReadFile(name) // a compaction may have removed it
	return b
}

// flip inverts a byte of a file. A second call repairs it.
func (s *scrubbed) flip(name string, at int) {
	s.t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt([]byte{^s.read(name)[at]}, int64(at))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scrubbed) wantHealthy() {
	s.t.Helper()
	until(s.t, "the store does not become healthy", func() bool {
		status := s.Status()
		return status.Health.State == replkv.Healthy && status.Scrub.Damage == nil && !status.Scrub.Passed.IsZero()
	})
}

func (s *scrubbed) wantDamaged(name string) {
	s.t.Helper()
	until(s.t, "the verdict does not name "+name, func() bool {
		health := s.Status().Health
		return health.State == replkv.Degraded && strings.Contains(health.Reason, filepath.Base(name))
	})
}

// TestScrubFindsFlips changes seeded bytes in the first half of each kind of file, which consists
// of blocks.
func TestScrubFindsFlips(t *testing.T) {
	sweep.Heavy(t)
	s, random := newScrubbed(t), rand.New(rand.NewPCG(1, 2))
	for _, pattern := range []string{"state/db-*/*.blob", "state/db-*/*.sst"} {
		name := s.largest(pattern)
		for range 10 {
			at := random.IntN(len(s.read(name)) / 2)
			s.flip(name, at)
			if err := s.Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) || errors.Is(err, replkv.ErrClosed) {
				t.Fatalf("byte %d of %s is wrong: %v", at, name, err)
			}
			s.wantDamaged(name)
			s.flip(name, at)
			if err := s.Scrub(t.Context()); err != nil {
				t.Fatal(err)
			}
			s.wantHealthy()
		}
	}
	if got := s.Status().Scrub; got.Running || got.DoneBytes != got.TotalBytes || got.TotalBytes < 200_000 {
		t.Errorf("after a scrub: %+v", got)
	}
}

func TestScrubRunsByItself(t *testing.T) {
	s := newScrubbed(t)
	s.cfg.ScrubInterval = 50 * time.Millisecond
	s.open()
	s.wantHealthy()
	name := s.largest("state/db-*/*.blob")
	s.flip(name, 100_000)
	s.wantDamaged(name)
	if _, err := s.Set(t.Context(), "other", nil); err != nil {
		t.Errorf("cold damage stops writes: %v", err)
	}
}

// TestDamageSurvivesRestarts checks that a single store serves what verifies, and is not healthy on
// the same file.
func TestDamageSurvivesRestarts(t *testing.T) {
	s := newScrubbed(t)
	name := s.largest("state/db-*/*.blob")
	s.flip(name, 100_000)
	if err := s.flush(); err == nil {
		t.Fatal("the backup has not noticed the damage")
	}
	s.wantDamaged(name)
	for range 2 {
		s.open()
		if health := s.Status().Health; health.State == replkv.Healthy {
			t.Fatal("healthy on a damaged file")
		}
		s.wantDamaged(name)
	}
	failed := 0
	for i := range 100 {
		if _, err := s.Get(t.Context(), fmt.Sprint("key", i)); errors.Is(err, replkv.ErrCorrupt) && !errors.Is(err, replkv.ErrNoLeader) {
			failed++
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if failed == 0 || failed > 10 || s.Err() != nil {
		t.Errorf("%d of 100 keys cannot be read; the store has stopped with %v", failed, s.Err())
	}
	s.Close()
	if info, err := replkv.Inspect(s.cfg); err != nil || !strings.Contains(info.Damage, filepath.Base(name)) {
		t.Errorf("Inspect: %+v, %v", info, err)
	}
	s.flip(name, 100_000)
	s.open()
	s.wantHealthy()
	s.open()
	if got := s.Status().Scrub; got.Damage != nil || got.Passed.IsZero() {
		t.Errorf("the scrub that passed is forgotten: %+v", got)
	}
}

// TestSingleStoreRepairsItself checks that damage in the log and in the identity needs no peer.
func TestSingleStoreRepairsItself(t *testing.T) {
	s := newScrubbed(t)
	s.flip(s.largest("log/0*"), 1000)
	s.flip(s.largest("identity"), 20)
	if err := s.Scrub(t.Context()); !errors.Is(err, replkv.ErrCorrupt) {
		t.Errorf("Scrub: %v, want replkv.ErrCorrupt", err)
	}
	s.wantHealthy()
	s.open()
	if err := s.Scrub(t.Context()); err != nil {
		t.Error(err)
	}
	if n, err := s.Count(t.Context(), replkv.All()); n != 100 || err != nil {
		t.Errorf("%d keys, %v", n, err)
	}
}

// TestScrubDuringCompactions checks that files that are being written or deleted do not count as
// damage.
func TestScrubDuringCompactions(t *testing.T) {
	sweep.Heavy(t)
	s := newScrubbed(t)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ctx.Err() == nil {
			if err := s.Scrub(ctx); err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
				return
			}
		}
	})
	for i := range sweep.Size(16, 40) { // enough flushes for several compactions
		if err := errors.Join(s.put(i), s.flush()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestScrubAfterClose(t *testing.T) {
	s := newScrubbed(t)
	s.Close()
	if err := s.Scrub(t.Context()); !errors.Is(err, replkv.ErrClosed) {
		t.Errorf("Scrub: %v, want replkv.ErrClosed", err)
	}
}

// TestSingleStoreServesWhatVerifies lets a write meet damage. The other keys must stay readable,
// also after a restart.
func TestSingleStoreServesWhatVerifies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScrubbed(t)
		s.cfg.RequestTimeout = 200 * time.Millisecond
		s.Close()
		s.flip(s.largest("state/db-*/*.blob"), 100_000)
		s.open()
		connected := replkvtest.Client(t, s.DB)
		if _, err := connected.Set(t.Context(), "opens a session", nil); err != nil {
			t.Fatal(err)
		}
		for i := 0; i < 100 && s.Status().Repair.Refusal == nil; i++ {
			if _, err := s.Txn(t.Context(), replkv.Txn{If: []replkv.Compare{replkv.ValueIs(fmt.Sprint("key", i), nil)}, Then: []replkv.Op{replkv.SetOp("never", nil)}}); err != nil && replkv.OutcomeOf(err) != replkv.OutcomeUnknown {
				t.Fatal(err)
			}
		}
		for restarts := range 2 {
			until(t, "the store has not halted", func() bool {
				return s.Status().Health.Cause == replkv.CauseDamage && s.Status().Health.State == replkv.Unavailable
			})
			callers := map[string]replkv.KV{"the DB": s.DB, "a new client": replkvtest.Client(t, s.DB)}
			if restarts == 0 {
				callers["a client with a session"] = connected
			}
			for name, caller := range callers {
				began := time.Now()
				if _, err := caller.Set(t.Context(), "k", nil); !errors.Is(err, replkv.ErrCorrupt) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone || time.Since(began) >= s.cfg.RequestTimeout {
					t.Errorf("Set through %s, after %v: %v", name, time.Since(began), err)
				}
			}
			read := 0
			for i := range 100 {
				if _, err := s.Get(t.Context(), fmt.Sprint("key", i)); err == nil {
					read++
				} else if !errors.Is(err, replkv.ErrCorrupt) {
					t.Fatal(err)
				}
			}
			if read < 90 || read == 100 || s.Err() != nil {
				t.Errorf("%d of 100 keys can be read; the store has stopped with %v", read, s.Err())
			}
			s.open()
		}
	})
}

// until waits until ok returns true. If that takes too long, the test fails with the given problem.
func until(t *testing.T, problem string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(30 * time.Second); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatal(problem)
		}
	}
}
