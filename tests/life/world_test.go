package life

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/transport/memnet"
)

// world holds the stores of a life. Their files are on a real disk, because a disk or a bucket in
// memory would count as heap.
type world struct {
	t    *testing.T
	ctx  context.Context
	db   *replkv.DB // the first of dbs
	dbs  []*replkv.DB
	dirs []string
	cfgs []replkv.Config

	bucket    archive.Bucket // nil for a single store
	retention time.Duration

	source *rand.ChaCha8 // has a fixed seed
	rand   *rand.Rand
}

// openWorld opens a single store, or a cluster with an archive.
func openWorld(t *testing.T, l life, f form) *world {
	members := l.members
	w := &world{t: t, ctx: t.Context(), source: rand.NewChaCha8([32]byte{})}
	w.rand = rand.New(w.source)
	var initialMembers []replkv.Member
	if members > 1 {
		for i := range members {
			initialMembers = append(initialMembers, replkv.Member{ID: fmt.Sprintf("m%d", i), Addr: fmt.Sprintf("m%d:1", i)})
		}
		// Under the default of this setting, nothing would expire
		// within a life. The archive reaches its full size in the first fifth.
		w.retention = max(f.span/10, time.Minute)
		dir := t.TempDir()
		w.bucket = datedBucket{archive.Dir(dir), dir}
	}
	network := memnet.New()
	for i := range members {
		cfg := replkv.Config{Dir: t.TempDir(), HistoryAge: l.history}
		if members > 1 {
			m := initialMembers[i]
			listener, err := network.Listen(m.Addr)
			check(t, err)
			cfg.ID = m.ID
			cfg.Addr = m.Addr
			cfg.InitialCluster = initialMembers
			cfg.Listener = listener
			cfg.Dial = network.Dialer(m.ID)
			cfg.InsecurePeers = true
			cfg.Archive = archive.Config{Bucket: w.bucket, Retention: w.retention}
		}
		w.dbs = append(w.dbs, nil)
		w.dirs = append(w.dirs, cfg.Dir)
		w.cfgs = append(w.cfgs, hook.WithEdges(cfg, hook.Edges{FS: noSync{disk.Default}}))
		t.Cleanup(func() {
			if w.dbs[i] != nil {
				check(t, cluster.CloseAndCheck(w.dbs[i]))
			}
		})
	}
	w.open()
	return w
}

// open opens the stores, and waits until they are ready.
func (w *world) open() {
	for i, cfg := range w.cfgs {
		db, err := replkv.Open(cfg)
		check(w.t, err)
		w.dbs[i] = db
	}
	w.db = w.dbs[0]
	ctx, cancel := context.WithTimeout(w.ctx, cluster.Timeout)
	defer cancel()
	for _, db := range w.dbs {
		check(w.t, db.Ready(ctx))
	}
}

// crash restarts a single store with the files that it had before Close.
func (w *world) crash() {
	dir, left := w.dirs[0], w.dirs[0]+".crashed"
	synctest.Wait()
	check(w.t, os.CopyFS(left, os.DirFS(dir)))
	check(w.t, errors.Join(w.db.Close(), os.RemoveAll(dir), os.Rename(left, dir)))
	w.open()
}

// datedBucket gives the files of an archive.Dir the virtual time. An archive deletes only what is
// old by the bucket's clock.
type datedBucket struct {
	archive.Bucket
	dir string
}

func (b datedBucket) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if err := b.Bucket.Put(ctx, name, r, size); err != nil {
		return err
	}
	return os.Chtimes(filepath.Join(b.dir, filepath.FromSlash(name)), time.Now(), time.Now())
}

// value returns n bytes that cannot be compressed.
func (w *world) value(n int) []byte {
	b := make([]byte, n)
	w.source.Read(b)
	return b
}

// set writes a value of n bytes.
func (w *world) set(key string, n int, opts ...replkv.SetOption) {
	w.t.Helper()
	_, err := w.db.Set(w.ctx, key, w.value(n), opts...)
	check(w.t, err)
}

// get reads a key that must exist.
func (w *world) get(key string) {
	w.t.Helper()
	_, err := w.db.Get(w.ctx, key)
	check(w.t, err)
}

// load writes the keys from to to-1, with values of n bytes.
func (w *world) load(from, to int, key func(int) string, n int) {
	w.t.Helper()
	for from < to {
		var txn replkv.Txn
		for end := min(from+1000, to); from < end; from++ {
			txn.Then = append(txn.Then, replkv.SetOp(key(from), w.value(n)))
		}
		_, err := w.db.Txn(w.ctx, txn)
		check(w.t, err)
	}
}

// liveBytes returns the size of the live data by the rule in docs/sizing.md.
func (w *world) liveBytes() (n int64) {
	for item, err := range w.db.Scan(w.ctx, replkv.All()) {
		check(w.t, err)
		n += int64(len(item.Key) + len(item.Value) + 80)
	}
	return n
}

// checkHealth fails if the stores have kept their costs low by not doing their background work.
func (w *world) checkHealth(f form) {
	for _, db := range w.dbs {
		s := db.Status()
		if s.Err != nil || len(s.Failing) > 0 || s.Archive.Err != nil || s.Archive.Gaps > 0 {
			w.t.Errorf("member %s is not healthy: %+v", s.ID, s)
		}
		if f.span >= 24*time.Hour && time.Since(s.Scrub.Passed) > 25*time.Hour {
			w.t.Errorf("member %s has missed its daily scrub: %+v", s.ID, s.Scrub)
		}
	}
	replkvtest.CheckEqual(w.t, w.dbs...)
	if w.bucket != nil {
		_, err := cluster.RestoreArchive(w.ctx, archive.Source{Bucket: w.bucket})
		check(w.t, err)
	}
}
