package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"iter"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// readsAfterCrash writes to a running store, and reads with a Reader what a crash would leave of
// it.
type readsAfterCrash struct {
	*replkv.DB
	t      *testing.T
	mem    *disk.Mem
	at     replkv.Revision
	latest *replkv.Reader
}

func (s *readsAfterCrash) reader() *replkv.Reader {
	if rev := s.Status().Revision; rev != s.at {
		r, err := replkv.OpenReadOnly(singleOn(disk.CrashHard(s.mem), "data"))
		noErrors(s.t, err)
		s.t.Cleanup(func() { noErrors(s.t, r.Close()) })
		s.at, s.latest = rev, r
	}
	return s.latest
}

func (s *readsAfterCrash) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.reader().Get(ctx, key, opts...)
}

func (s *readsAfterCrash) GetMany(ctx context.Context, keys ...string) (map[string]kv.Item, error) {
	return s.reader().GetMany(ctx, keys...)
}

func (s *readsAfterCrash) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) { s.reader().Scan(ctx, r, opts...)(yield) }
}

func (s *readsAfterCrash) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	return s.reader().Count(ctx, r, opts...)
}

func (s *readsAfterCrash) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	return s.reader().Revision(ctx, opts...)
}

func (s *readsAfterCrash) View(ctx context.Context, fn func(*kv.ReadTx) error, opts ...kv.ReadOption) error {
	return s.reader().View(ctx, fn, opts...)
}

func (s *readsAfterCrash) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	if t.Validate() == nil && t.ReadOnly() {
		return s.reader().Txn(ctx, t)
	}
	return s.DB.Txn(ctx, t)
}

func TestReaderPassesTheSuite(t *testing.T) {
	sweep.Heavy(t)
	kvtest.Each(t, func(t *testing.T, test func(*testing.T, kv.KV)) {
		if name := t.Name(); strings.Contains(name, "/Watch") || strings.HasSuffix(name, "/AtLeast") || strings.HasSuffix(name, "Concurrently") {
			t.Skip("a Reader sees no later write")
		}
		synctest.Test(t, func(t *testing.T) {
			mem := disk.NewMem()
			db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: mem, SegmentBytes: 64 << 10}))
			noErrors(t, err)
			defer db.Close()
			noErrors(t, db.Ready(t.Context()))
			test(t, &readsAfterCrash{DB: db, t: t, mem: mem})
		})
	})
}

func TestReaderRefusesWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, ctx := usedStore(t, true), t.Context()
		r, err := replkv.OpenReadOnly(singleOn(mem, "data"))
		noErrors(t, err)
		_, set := r.Set(ctx, "k", nil)
		_, del := r.Delete(ctx, "k")
		_, clear := replkv.ClearRange(ctx, r, replkv.All())
		_, add := replkv.Add(ctx, replkv.Sub(r, "n/"), "k", 1)
		_, update := r.Update(ctx, func(tx *replkv.Tx) error { return tx.Delete("k") })
		m, err := replkv.Table[int]{Store: r}.Mirror(ctx)
		noErrors(t, err)
		mirror := m.Await(ctx, 1000) // it has read the table, and cannot watch it
		for i, err := range []error{set, del, clear, add, update, mirror} {
			if !errors.Is(err, replkv.ErrReadOnly) || replkv.OutcomeOf(err) != replkv.OutcomeNotDone {
				t.Errorf("call %d: %v", i, err)
			}
		}
		if _, err := r.Get(ctx, "k", replkv.AtLeast(1000)); !errors.Is(err, replkv.ErrFutureRevision) {
			t.Errorf("a revision that never comes: %v", err)
		}
		var backup bytes.Buffer
		info, err := r.Backup(ctx, &backup)
		noErrors(t, err, r.Close(), r.Close())
		if _, err := r.Get(ctx, "k"); !errors.Is(err, replkv.ErrClosed) || info.Bytes != int64(backup.Len()) {
			t.Errorf("Get after Close: %v; the backup has %d of %d bytes", err, backup.Len(), info.Bytes)
		}
		_, err = replkv.Restore(ctx, singleOn(mem, "new"), &backup)
		if n, opened := openedKeys(ctx, singleOn(mem, "new")); n != wholeKeys {
			t.Errorf("the backup has %d keys: %v, %v", n, err, opened)
		}

		custom := singleOn(mem, "data")
		custom.LogStore = func(string) (replkv.LogStore, error) { return nil, errors.New("opened") }
		if _, err := replkv.OpenReadOnly(custom); !errors.Is(err, replkv.ErrInvalidConfig) {
			t.Errorf("with a LogStore: %v", err)
		}
		if _, err := replkv.OpenReadOnly(singleOn(mem, "none")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("without a store: %v", err)
		}
	})
}

func TestEachReaderHoldsItsOwnLock(t *testing.T) {
	sweep.WineLacks(t, "shared locks")
	t.Parallel()
	cfg := replkv.Config{Dir: filepath.Join(t.TempDir(), "data")}
	db, err := replkv.Open(cfg)
	noErrors(t, err)
	if _, err := replkv.OpenReadOnly(cfg); !errors.Is(err, replkv.ErrDirLocked) {
		t.Errorf("a reader beside the store: %v", err)
	}
	noErrors(t, db.Ready(t.Context()), db.Close())
	first, err1 := replkv.OpenReadOnly(cfg)
	second, err2 := replkv.OpenReadOnly(cfg)
	noErrors(t, err1, err2)
	for _, r := range []*replkv.Reader{first, second} {
		if _, err := replkv.Open(cfg); !errors.Is(err, replkv.ErrDirLocked) {
			t.Fatalf("the store beside a reader: %v", err)
		}
		noErrors(t, r.Close())
	}
	db, err = replkv.Open(cfg)
	noErrors(t, err)
	noErrors(t, db.Close())
}

func TestLockTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := singleOn(disk.NewMem(), "data")
		first, err := replkv.Open(cfg)
		noErrors(t, err)
		time.AfterFunc(3*time.Second, func() { first.Close() })
		began := time.Now()
		cfg.LockTimeout = 2 * time.Second
		if _, err := replkv.Open(cfg); !errors.Is(err, replkv.ErrDirLocked) || time.Since(began) != cfg.LockTimeout {
			t.Errorf("Open of a locked directory took %v and returned %v, want ErrDirLocked after %v",
				time.Since(began), err, cfg.LockTimeout)
		}
		second, err := replkv.Open(cfg)
		noErrors(t, err)
		noErrors(t, second.Close())
	})
}
