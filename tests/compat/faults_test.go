package compat

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
)

// openDir opens the directory "data" without starting raft.
func openDir(fs disk.FS, id, addr string) (*datadir.Dir, error) {
	return datadir.Open(datadir.Config{FS: fs, Dir: "data", ID: id, Addr: addr, Logger: slog.New(slog.DiscardHandler),
		State: store.Options{CacheBytes: 16 << 20, SmallPieces: true},
		LogStore: func(dir string) (raftlog.Store, error) {
			return raftlog.Open(dir, raftlog.Options{FS: fs, SegmentBytes: 16 << 10})
		}})
}

// convert opens and closes the directory of a single store.
func convert(fs disk.FS) error {
	d, err := openDir(fs, "local", "")
	if err != nil {
		return err
	}
	return d.Close()
}

// afterFault checks a directory whose conversion was interrupted. before contains its original
// files.
func (d *data) afterFault(t *testing.T, mem *disk.Mem, before map[string]string) {
	t.Helper()
	const current = "data/state/CURRENT"
	if after := contents(t, mem, "data"); after[current] == before[current] { // the old release must still find its files
		maps.DeleteFunc(after, func(name, _ string) bool { return before[name] == "" })
		check(t, changes(before, after, "identity"))
	}
	if info, err := replkv.Inspect(config(disk.CrashHard(mem), "data")); err != nil || info.Lost != "" {
		t.Fatalf("Inspect: %+v, %v", info, err)
	}
	with(t, config(mem, "data"), func(db *replkv.DB) { d.compare(t, db) })
	for name := range contents(t, mem, "data") {
		if strings.Contains(name, "format0") || strings.Contains(name, "db-000001") || strings.Contains(name, "tmp-") || strings.Contains(name, "log/MANIFEST") {
			t.Errorf("%s is left over", name)
		}
	}
}

// TestCrashDuringConversion lets the power fail, and kills the process, before each operation that
// changes the disk. Unless the run is exhaustive, it examines a sample of the results.
func TestCrashDuringConversion(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	d := load(t, 0, "killed")
	mem := d.inMemory(t)
	before := contents(t, mem, "data")
	var mu sync.Mutex
	left := map[string]*disk.Mem{}
	fs := faultfs.New(mem)
	fs.SetFault(func(o faultfs.Op) error {
		if o.N > 0 {
			mu.Lock()
			defer mu.Unlock()
			left[fmt.Sprintf("power/%03d", o.N)] = disk.Crash(mem, uint64(o.N))
			left[fmt.Sprintf("kill/%03d", o.N)] = disk.CrashWith(mem, vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
		}
		return nil
	})
	check(t, convert(fs))
	if len(left) < 200 {
		t.Fatalf("only %d crashes", len(left))
	}
	for i, name := range slices.Sorted(maps.Keys(left)) {
		if !sweep.Tries(i, 15) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d.afterFault(t, left[name], before)
		})
	}
}

// TestErrorDuringConversion fills the disk at an operation that changes it. An exhaustive run tries
// each.
func TestErrorDuringConversion(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	d := load(t, 0, "killed")
	counted := faultfs.New(d.inMemory(t))
	check(t, convert(counted))
	for n := 1; n <= counted.Ops(); n += sweep.Size(19, 1) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			mem := d.inMemory(t)
			before := contents(t, mem, "data")
			fs := faultfs.New(mem)
			fs.SetFault(faultfs.Fail(syscall.ENOSPC, faultfs.Window(n, 1)))
			if err := convert(fs); errors.Is(err, replkv.ErrCorrupt) {
				t.Errorf("a full disk is reported as damage: %v", err)
			}
			d.afterFault(t, disk.Crash(mem, uint64(n)), before)
		})
	}
}

// smallDisk reports little free space.
type smallDisk struct{ disk.FS }

func (smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: 1 << 20}, nil
}

// TestRefusals checks that a refusal changes nothing but the number of starts in the identity.
func TestRefusals(t *testing.T) {
	sweep.Heavy(t)
	for _, c := range []struct {
		name, kind, member string
		change             func(cfg *replkv.Config)
		want               error
	}{
		{"no space", "killed", "data", func(cfg *replkv.Config) { *cfg = config(smallDisk{disk.Default}, cfg.Dir) }, syscall.ENOSPC},
		{"other log", "bolt", "data", func(cfg *replkv.Config) { cfg.LogStore = nil }, replkv.ErrInvalidConfig},
		{"no address", "cluster", "m0", func(cfg *replkv.Config) { cfg.ID = "m0" }, replkv.ErrInvalidConfig},
		{"no address and no state yet", "unflushed", "m0", func(cfg *replkv.Config) { cfg.ID = "m0" }, replkv.ErrInvalidConfig},
		{"state deleted", "killed", "data", func(cfg *replkv.Config) { disk.Default.RemoveAll(cfg.Dir + "/state") }, replkv.ErrCorrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := load(t, 0, c.kind).onDisk(t, c.member, c.kind)
			c.change(&cfg)
			before := contents(t, disk.Default, cfg.Dir)
			if db, err := replkv.Open(cfg); !errors.Is(err, c.want) {
				t.Fatalf("Open: %v, %v; want %v", db, err, c.want)
			}
			check(t, changes(before, contents(t, disk.Default, cfg.Dir), "identity"))
		})
	}
}

// TestDamagedTables flips bits in the tables of the old state and the old log.
func TestDamagedTables(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	d := load(t, 0, "killed")
	rng := rand.New(rand.NewPCG(1, 2))
	refused := 0
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		for i := 0; i < 10 && strings.HasSuffix(name, ".sst"); i++ {
			mem, b := d.inMemory(t), slices.Clone(d.files[name])
			b[rng.IntN(len(b))] ^= 1 << rng.IntN(8)
			check(t, disk.WriteFile(mem, name, b))
			before := contents(t, mem, "data")
			switch err := convert(mem); {
			case err == nil: // the conversion does not need every block
				with(t, config(mem, "data"), func(db *replkv.DB) { d.compare(t, db) })
			case errors.Is(err, replkv.ErrCorrupt):
				refused++
				check(t, changes(before, contents(t, mem, "data"), "identity"))
			default:
				t.Errorf("conversion with a flipped bit in %s returned %v, want nil or ErrCorrupt", name, err)
			}
		}
	}
	if refused < 10 {
		t.Errorf("only %d flips were detected", refused)
	}
}

func TestConversionLogsProgress(t *testing.T) {
	var log bytes.Buffer
	cfg := config(load(t, 0, "killed").inMemory(t), "data")
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	with(t, cfg, func(*replkv.DB) {})
	for _, want := range []string{"copy the log", "read the keys", "write the history", "converted the state"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log does not mention %q:\n%s", want, &log)
		}
	}
}
