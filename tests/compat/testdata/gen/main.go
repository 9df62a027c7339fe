// Command gen writes the fixtures of one format. Run it with write.sh.
package main

import (
	"archive/zip"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/fixture"
	"github.com/replkv/replkv/store/boltlog"
	"github.com/replkv/replkv/transport/memnet"
)

var (
	ctx    context.Context
	format int
)

var kinds = map[string]func(work, out string) fixture.Manifest{
	"closed": closed, "killed": killed, "bolt": bolt, "backup": backup, "cluster": cluster, "unflushed": unflushed}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func main() {
	var cancel context.CancelFunc
	ctx, cancel = context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	format = must(strconv.Atoi(os.Args[1]))
	if format == 0 {
		kinds["rules"] = rules
	}
	for name, write := range kinds {
		work, out := must(os.MkdirTemp("", "work")), must(os.MkdirTemp("", "fixture"))
		check(os.WriteFile(filepath.Join(out, fixture.ManifestName), must(json.MarshalIndent(write(work, out), "", " ")), 0o600))
		f := must(os.Create(filepath.Join(os.Args[2], name+".zip")))
		z := zip.NewWriter(f)
		check(z.AddFS(os.DirFS(out)))
		check(z.Close())
		check(f.Close())
		check(os.RemoveAll(work))
		check(os.RemoveAll(out))
	}
}

func open(cfg replkv.Config) *replkv.DB {
	cfg.HistoryAge = -1
	return must(replkv.Open(cfg))
}

func ready(db *replkv.DB) *replkv.DB {
	check(db.Ready(ctx))
	return db
}

// copyIdle copies the directory of an idle member, which is what killing the member would leave.
func copyIdle(from, to string) {
	check(os.CopyFS(to, os.DirFS(from)))
	check(os.RemoveAll(filepath.Join(to, "ballast"))) // it only reserves space
	check(os.RemoveAll(filepath.Join(to, "ballast-inodes")))
}

// prepared returns a store whose first writes are in its state on disk.
func prepared(cfg replkv.Config, first func(*replkv.DB)) *replkv.DB {
	db := ready(open(cfg))
	first(db)
	check(db.Close())
	db = ready(open(cfg))
	// The state is flushed soon after the member has announced its start. Let that happen first.
	time.Sleep(2 * time.Second)
	return db
}

func closed(work, out string) fixture.Manifest {
	db := prepared(replkv.Config{Dir: work}, firstWrites)
	laterWrites(db)
	m := must(fixture.Describe(ctx, db))
	check(db.Close())
	copyIdle(work, filepath.Join(out, "data"))
	return m
}

func kill(cfg replkv.Config, out string, first, later func(*replkv.DB)) fixture.Manifest {
	db := prepared(cfg, first)
	defer db.Close()
	later(db)
	copyIdle(cfg.Dir, filepath.Join(out, "data"))
	return must(fixture.Describe(ctx, db))
}

func killed(work, out string) fixture.Manifest {
	return kill(replkv.Config{Dir: work}, out, firstWrites, laterWrites)
}

func rules(work, out string) fixture.Manifest {
	return kill(replkv.Config{Dir: work}, out, fillLease, meetOldRules)
}

func bolt(work, out string) fixture.Manifest {
	logStore := func(dir string) (replkv.LogStore, error) { return boltlog.Open(dir, boltlog.Options{}) }
	return kill(replkv.Config{Dir: work, LogStore: logStore}, out, firstWrites, laterWrites)
}

func backup(work, out string) fixture.Manifest {
	db := prepared(replkv.Config{Dir: work}, firstWrites)
	defer db.Close()
	laterWrites(db)
	f := must(os.Create(filepath.Join(out, "backup")))
	must(db.Backup(ctx, f))
	check(f.Close())
	return must(fixture.Describe(ctx, db))
}

// members opens the members of a cluster, with the IDs and addresses of package
// internal/testkit/cluster.
type members struct {
	net  *memnet.Network
	work string
}

func (c members) open(i int) *replkv.DB {
	id := fmt.Sprint("m", i)
	cfg := replkv.Config{Dir: filepath.Join(c.work, id), ID: id, Addr: id + ":1", InsecurePeers: true,
		Dial: c.net.Dialer(id), Listener: must(c.net.Listen(id + ":1"))}
	if i < 3 {
		cfg.InitialCluster = []replkv.Member{{ID: "m0", Addr: "m0:1"}, {ID: "m1", Addr: "m1:1"}, {ID: "m2", Addr: "m2:1"}}
	} else {
		cfg.Join = []string{"m0:1"}
	}
	return open(cfg)
}

func (c members) copy(i int, out string) {
	id := fmt.Sprint("m", i)
	copyIdle(filepath.Join(c.work, id), filepath.Join(out, id))
}

func cluster(work, out string) fixture.Manifest {
	c := members{memnet.New(), work}
	dbs := []*replkv.DB{c.open(0), c.open(1), c.open(2)}
	firstWrites(ready(dbs[0]))
	guest := ready(c.open(3))
	must(ready(dbs[2]).Revision(ctx))
	check(dbs[2].Close())
	c.copy(2, out)
	must(ready(dbs[0]).Remove(ctx, "m3"))
	guest.Close()               // it may already have stopped
	time.Sleep(2 * time.Second) // see prepared
	laterWrites(ready(dbs[0]))
	m := must(fixture.Describe(ctx, dbs[1]))
	c.copy(0, out)
	check(dbs[1].Close()) // so that each member has applied another part of the log
	c.copy(1, out)
	check(dbs[0].Close())
	return m
}

func unflushed(work, out string) fixture.Manifest {
	c := members{memnet.New(), work}
	empty := filepath.Join(work, "empty")
	dbs := []*replkv.DB{c.open(0)}
	copyIdle(filepath.Join(work, "m0", "state"), empty) // without a majority, nothing has been applied
	dbs = append(dbs, c.open(1))
	if format > 0 { // in format 0, the third founder is never started
		dbs = append(dbs, c.open(2))
	}
	firstWrites(ready(dbs[0]))
	laterWrites(dbs[0])
	var m fixture.Manifest
	for _, db := range dbs {
		m = must(fixture.Describe(ctx, ready(db)))
	}
	for i, db := range dbs {
		check(db.Close())
		c.copy(i, out)
		state := filepath.Join(out, fmt.Sprint("m", i), "state")
		check(os.RemoveAll(state))
		copyIdle(empty, state)
	}
	check(c.open(3).Close()) // it finds no member that it could join
	c.copy(3, out)
	return m
}
