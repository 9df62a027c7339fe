package compat

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/fixture"
	"github.com/replkv/replkv/store/disk"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), cluster.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// data is a fixture.
type data struct {
	fixture.Manifest
	files map[string][]byte
}

func load(t *testing.T, format int, kind string) *data {
	t.Helper()
	z, err := zip.OpenReader(fmt.Sprintf("testdata/format%d/%s.zip", format, kind))
	check(t, err)
	defer z.Close()
	d := &data{files: map[string][]byte{}}
	for _, f := range z.File {
		if !f.FileInfo().IsDir() {
			d.files[f.Name], err = fs.ReadFile(z, f.Name)
			check(t, err)
		}
	}
	check(t, json.Unmarshal(d.files[fixture.ManifestName], &d.Manifest))
	if len(d.Items) == 0 || len(d.History) == 0 {
		t.Fatal("the manifest is empty")
	}
	return d
}

// unpack writes one of the fixture's directories to dir.
func (d *data) unpack(t *testing.T, member string, to disk.FS, dir string) {
	t.Helper()
	for name, b := range d.files {
		if name, ok := strings.CutPrefix(name, member+"/"); ok {
			name = to.PathJoin(dir, name)
			check(t, disk.MkdirAll(to, to.PathDir(name)))
			check(t, disk.WriteFile(to, name, slices.Clone(b)))
		}
	}
}

// inMemory returns a disk with the directory "data" of a single store.
func (d *data) inMemory(t *testing.T) *disk.Mem {
	mem := disk.NewMem()
	d.unpack(t, "data", mem, "data")
	return mem
}

// cluster returns the fixture's cluster. All members are down.
func (d *data) cluster(t *testing.T) *cluster.Cluster {
	c := newCluster(t)
	for _, m := range c.Members {
		d.unpack(t, m.ID, m.FS, "data")
	}
	return c
}

func newCluster(t *testing.T) *cluster.Cluster {
	c := cluster.New(3)
	c.Config = func(_ int, cfg *replkv.Config) { cfg.HistoryAge = -1 }
	t.Cleanup(func() { check(t, c.Close()) })
	return c
}

func start(t *testing.T, c *cluster.Cluster, members ...int) {
	t.Helper()
	for _, i := range members {
		check(t, c.Open(i))
	}
	check(t, c.Ready())
}

// config returns the configuration of a single store.
func config(fs disk.FS, dir string) replkv.Config {
	return hook.WithEdges(replkv.Config{Dir: dir, HistoryAge: -1, CacheBytes: 16 << 20, ElectionTimeout: 50 * time.Millisecond},
		hook.Edges{FS: fs, SmallPieces: true})
}

// with opens a store for the duration of fn.
func with(t *testing.T, cfg replkv.Config, fn func(db *replkv.DB)) {
	t.Helper()
	db, err := replkv.Open(cfg)
	check(t, err)
	defer func() { check(t, db.Close()) }()
	check(t, db.Ready(testContext(t)))
	fn(db)
}

func describe(t *testing.T, db *replkv.DB) fixture.Manifest {
	t.Helper()
	m, err := fixture.Describe(testContext(t), db)
	check(t, err)
	return m
}

func sameLines(t *testing.T, what string, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%s, line %d:\n got %s\nwant %s", what, i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("%s: %d lines, want %d", what, len(got), len(want))
	}
}

// compare checks that a store has everything in the manifest.
func (d *data) compare(t *testing.T, db *replkv.DB) {
	t.Helper()
	got := d.compareCurrent(t, db)
	sameLines(t, "members", got.Members, d.Members)
	sameLines(t, "history", got.History, d.History)
	sameLines(t, "items at the compacted revision", got.Base, d.Base)
	if got.Revision != d.Revision || got.Compacted != d.Compacted {
		t.Fatalf("revisions %d to %d, want %d to %d", got.Compacted, got.Revision, d.Compacted, d.Revision)
	}
}

// compareCurrent compares only what a new cluster keeps.
func (d *data) compareCurrent(t *testing.T, db *replkv.DB) fixture.Manifest {
	t.Helper()
	got := describe(t, db)
	sameLines(t, "items", got.Items, d.Items)
	sameLines(t, "leases", got.Leases, d.Leases)
	return got
}

// contents returns the files below dir that are not empty.
func contents(t *testing.T, fs disk.FS, dir string) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, name := range cluster.Files(fs, dir) {
		b, err := disk.ReadFile(fs, name, 1<<30)
		check(t, err)
		out[name] = string(b)
	}
	return out
}

// changes returns an error that lists the files which differ, apart from those with the given base
// names.
func changes(before, after map[string]string, except ...string) (err error) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if before[name] != after[name] && !slices.Contains(except, path.Base(name)) {
			err = errors.Join(err, fmt.Errorf("%s has changed", name))
		}
	}
	return err
}
