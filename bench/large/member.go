package large

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/load"
	"github.com/replkv/replkv/internal/testkit/process"
)

// timeout replaces RequestTimeout for the steps that move all data.
const timeout = 2 * time.Hour

// open opens a member, and waits until it is ready. An empty one bootstraps a cluster unless join
// is set.
func (o *options) open(ctx context.Context, id string, join ...string) (*replkv.DB, error) {
	addr, err := o.addrOf(id)
	if err != nil {
		return nil, err
	}
	cfg := replkv.Config{Dir: filepath.Join(o.dir, "replkv", id), ID: id, Addr: addr, Listen: addr, InsecurePeers: true, CacheBytes: int64(o.cache), Join: join,
		HistoryAge: -1} // so that nothing moves before that step
	if _, err := os.Stat(cfg.Dir); join == nil && errors.Is(err, fs.ErrNotExist) { // with that list, it would admit no other member
		cfg.InitialCluster = []replkv.Member{{ID: id, Addr: addr}}
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		return nil, err
	}
	if err := db.Ready(ctx); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// addrOf returns the address of a member, which must be the same in each step.
func (o *options) addrOf(id string) (string, error) {
	path := filepath.Join(o.dir, "addr-"+id)
	if b, err := os.ReadFile(path); !errors.Is(err, fs.ErrNotExist) {
		return string(b), err
	}
	addr, err := process.ReserveAddr()
	return addr, errors.Join(err, os.MkdirAll(o.dir, 0o700), os.WriteFile(path, []byte(addr), 0o600))
}

// measureNewKeys sets the keys from number first on.
func (o *options) measureNewKeys(ctx context.Context, db *replkv.DB, name string, first int) error {
	var n atomic.Int64
	return o.measure(name, setters, func(*rand.Rand) error {
		i := first + int(n.Add(1))
		_, err := db.Set(ctx, key(i), o.valueOf(i))
		return err
	})
}

// loadMember fills a member, and does not close it.
func loadMember(o *options) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	db, err := o.open(ctx, "a")
	if err != nil {
		return err
	}
	if err := fill(db, o); err != nil {
		return err
	}
	return o.measureNewKeys(ctx, db, "replkv: new keys before a crash", 1<<40)
}

// useMember opens the member after its crash.
func useMember(o *options) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	began := time.Now()
	db, err := o.open(ctx, "a")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	fmt.Printf("%-34s %8.1f s\n", "replkv: start after the crash", time.Since(began).Seconds())
	if err := o.measureNewKeys(ctx, db, "replkv: new keys after the crash", int(time.Now().UnixNano())); err != nil {
		return err
	}
	if err := o.measureMember(ctx, db, "replkv"); err != nil {
		return err
	}
	return o.measureTransfers(ctx, db)
}

// measureMember measures the reads of a member, and counts its files.
func (o *options) measureMember(ctx context.Context, db *replkv.DB, name string) error {
	err := o.measureReads(name, func(key string) ([]byte, error) {
		item, err := db.Get(ctx, key)
		return item.Value, err
	}, func(from string) error {
		for _, err := range db.Scan(ctx, replkv.From(from), replkv.Limit(scanKeys)) {
			if err != nil {
				return err
			}
		}
		return nil
	})
	files, _ := filepath.Glob(filepath.Join(o.dir, "replkv", "a", "state", "db-*", "*"))
	descriptors, _ := os.ReadDir("/proc/self/fd")
	fmt.Printf("%-34s %8d, and %d descriptors\n", name+": files", len(files), len(descriptors))
	return err
}

// calm is how long a member must write next to nothing before moving counts as ended. It looks for
// work every 20 s.
const calm = 45 * time.Second

// moveMember compacts the history, waits until the values have moved into key order, and measures
// the reads again.
func moveMember(o *options) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	db, err := o.open(ctx, "a")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if err := db.Compact(ctx, db.Status().Revision); err != nil && !errors.Is(err, replkv.ErrCompacted) {
		return err
	}
	began, size := time.Now(), db.Status().StateBytes
	before := load.Spent()
	ended := began
	last := before
	peak := size
	for time.Since(ended) < calm {
		time.Sleep(time.Second)
		if now := load.Spent(); now.Since(last).Written > 1<<20 {
			ended = time.Now()
			last = now
			peak = max(peak, db.Status().StateBytes)
		}
	}
	cost := last.Since(before)
	fmt.Printf("%-34s %8.0f s, CPU %.0f s, %.1f GB written, which is %.1f times the state; it grew by up to %.0f MB\n", "replkv: moving",
		ended.Sub(began).Seconds(), cost.CPU.Seconds(), float64(cost.Written)/1e9, float64(cost.Written)/float64(size), float64(peak-size)/1e6)
	return o.measureMember(ctx, db, "replkv, moved")
}

// measureTransfers measures how fast an idle member gives away its state.
func (o *options) measureTransfers(ctx context.Context, db *replkv.DB) error {
	began := time.Now()
	info, err := db.Backup(ctx, io.Discard)
	if err != nil {
		return err
	}
	report := func(name string) {
		took := time.Since(began).Seconds()
		fmt.Printf("%-34s %8.0f MiB/s, %.1f GB in %.0f s\n", name, float64(info.Bytes)/(1<<20)/took, float64(info.Bytes)/1e9, took)
	}
	report("replkv: backup")
	began = time.Now()
	second, err := o.open(ctx, "b", db.Status().Addr)
	if err != nil {
		return err
	}
	report("replkv: new member, until ready")
	_, err = db.Remove(ctx, "b")
	return errors.Join(err, second.Close(), os.RemoveAll(filepath.Join(o.dir, "replkv", "b")))
}
