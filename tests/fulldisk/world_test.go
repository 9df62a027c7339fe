package fulldisk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/disk"
)

// setting is where a store runs.
type setting struct {
	members     int
	total, free int64 // of each disk, at the start
	archived    bool
}

// world is a single store or a cluster with the default settings, its disks, and what its owner has
// written.
type world struct {
	*testing.T
	*rand.Rand
	noise  *rand.ChaCha8
	disks  []*smallDisk
	bucket *membucket.Bucket // nil without an archive

	single  *replkv.DB
	cluster *cluster.Cluster // nil for a single store

	model
	backups []func() // each finishes a backup that is in progress
}

func newWorld(t *testing.T, seed uint64, s setting) *world {
	w := &world{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), noise: rand.NewChaCha8([32]byte{byte(seed)}), model: model{items: map[string]written{}}}
	for range s.members {
		w.disks = append(w.disks, newSmallDisk(s.total, s.free))
	}
	if s.archived {
		w.bucket = &membucket.Bucket{}
	}
	t.Cleanup(w.close)
	if s.members == 1 {
		w.start(0)
		return w
	}
	w.cluster = cluster.New(s.members)
	w.cluster.Config = w.configure
	w.cluster.Edges = func(i int, e *hook.Edges) { e.FS, e.SegmentBytes = w.disks[i], 0 }
	w.must("start", w.cluster.Start())
	return w
}

func (w *world) configure(i int, cfg *replkv.Config) {
	cfg.CacheBytes = 128 << 20      // the default depends on the machine
	cfg.ElectionTimeout = idleSaver // each heartbeat costs real time
	if w.bucket != nil {
		cfg.Archive.Bucket = w.bucket
	}
	if os.Getenv("REPLKV_FULLDISK_LOG") != "" {
		cfg.Logger = slog.New(slog.NewTextHandler(w.Output(), nil))
	}
}

const idleSaver = 3 * time.Second

func (w *world) close() {
	w.endBackups()
	for _, db := range w.running() {
		db.Close() // check has looked at its errors
	}
}

// say logs a step with the state of the disks.
func (w *world) say(format string, args ...any) {
	w.Helper()
	text := fmt.Sprintf(format, args...)
	for _, d := range w.disks {
		text += fmt.Sprint("\n\t", d.usage())
	}
	w.Log(time.Now().UTC().Format(time.TimeOnly), text)
}

func (w *world) must(what string, err error) {
	w.Helper()
	if err != nil {
		w.say("%s: %v", what, err)
		w.FailNow()
	}
}

func (w *world) running() (dbs []*replkv.DB) {
	if w.cluster == nil && w.single != nil {
		return []*replkv.DB{w.single}
	} else if w.cluster != nil {
		for _, i := range w.cluster.Up() {
			dbs = append(dbs, w.cluster.DB(i))
		}
	}
	return dbs
}

// db returns a member that is up to date. One whose disk cannot hold a second state may be behind
// until data is deleted.
func (w *world) db() *replkv.DB {
	w.Helper()
	if w.check(); w.cluster == nil {
		return w.single
	}
	leader := w.leader()
	if other := w.IntN(len(w.disks)); !w.cluster.At(other).Down && w.cluster.DB(other).Status().AppliedIndex == w.cluster.DB(leader).Status().AppliedIndex {
		return w.cluster.DB(other)
	}
	return w.cluster.DB(leader)
}

func (w *world) leader() (leader int) {
	w.Helper()
	w.await("no leader", time.Minute, func() error {
		var ok bool
		if leader, ok = w.cluster.LeaderNow(); !ok {
			return errors.New("no majority agrees on one")
		}
		return nil
	})
	return leader
}

// await repeats try until it succeeds.
func (w *world) await(what string, limit time.Duration, try func() error) {
	w.Helper()
	for end := time.Now().Add(limit); ; w.sleep(time.Second) {
		if err := try(); err == nil || time.Now().After(end) {
			w.must(what, err)
			return
		}
	}
}

// check demands that no member has stopped.
func (w *world) check() {
	w.Helper()
	for _, db := range w.running() {
		w.must("a member has stopped", db.Err())
	}
}

func (w *world) sleep(d time.Duration) {
	w.Helper()
	time.Sleep(d)
	w.check()
}

func (w *world) start(i int) {
	w.Helper()
	if w.cluster != nil {
		w.must("Open", w.cluster.Open(i))
		return
	}
	cfg := replkv.Config{Dir: "data"}
	w.configure(i, &cfg)
	db, err := replkv.Open(hook.WithEdges(cfg, hook.Edges{FS: w.disks[i]}))
	w.must("Open", err)
	w.single = db
	w.must("Ready", db.Ready(w.Context()))
}

func (w *world) stop(i int, kill bool) {
	w.Helper()
	w.check()
	switch {
	case w.cluster != nil && kill:
		w.cluster.CrashTo(i, func(m *disk.Mem) *disk.Mem { w.disks[i] = w.disks[i].killed(); return m })
	case w.cluster != nil:
		w.endBackups()
		w.must("Shutdown", w.cluster.Stop(i))
	case kill:
		w.disks[i] = w.disks[i].killed()
		w.single.Close() // on the old disk
	default:
		w.endBackups()
		w.must("Close", w.single.Close())
	}
}

// beginBackup starts a backup whose reader stalls until endBackups, so that the member keeps the
// files of its state.
func (w *world) beginBackup() {
	db, done := w.db(), make(chan struct{})
	r, out := io.Pipe()
	go func() {
		defer close(done)
		_, err := db.Backup(context.Background(), out)
		out.CloseWithError(err)
	}()
	_, _ = r.Read(make([]byte, 1)) // a backup may fail, for example if its member is killed
	w.backups = append(w.backups, func() { r.Close(); <-done })
}

func (w *world) endBackups() {
	for _, end := range w.backups {
		end()
	}
	w.backups = nil
}

// returnAbsent starts the members that are down, and repairs the bucket.
func (w *world) returnAbsent() {
	w.Helper()
	for i := range w.disks {
		if w.cluster != nil && w.cluster.At(i).Down {
			w.start(i)
		}
	}
	if w.bucket != nil {
		w.bucket.SetFaults(nil)
	}
}
