package offsite

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
)

// TestLossOfAllDirectories kills three replicas under load, deletes their directories, and repeats
// their command lines.
func TestLossOfAllDirectories(t *testing.T) {
	const maxLoss, timeout = 5 * time.Second, 2 * time.Minute // the default of --archive-max-loss
	s := newServer(t)
	command := filepath.Join(t.TempDir(), "replkv")
	key := secret.Generate()
	if out, err := exec.Command("go", "-C", "../cmd/replkv", "build", "-ldflags=-s -w", "-o", command, ".").CombinedOutput(); err != nil {
		t.Fatalf("building cmd/replkv failed: %v\n%s", err, out)
	}
	c, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	must(t, err)
	c.EndWith(t)
	start := func() *client.Client {
		for _, m := range c.Members {
			must(t, os.RemoveAll(m.Dir))
			cmd := exec.Command(command, "serve", "--id", m.ID, "--dir", m.Dir, "--peers", c.Table(nil), "--voters", "3", "--cache", "16MiB",
				"--archive", "s3://backups/diskless?region=us-east-1&endpoint="+s.options.Endpoint, "--archive-restore")
			cmd.Env = append(os.Environ(), "REPLKV_SECRET="+key, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret")
			must(t, m.Start(cmd))
		}
		for _, m := range c.Members {
			must(t, m.Await("is ready", timeout))
		}
		db, err := client.Dial(client.Config{Endpoints: c.Addrs(), Secret: key})
		must(t, err)
		t.Cleanup(func() { db.Close() })
		return db
	}

	db := start()
	s.awaitBase("diskless", timeout) // MaxLoss needs a bucket that answers, and a new server can stall at first
	load, stop := context.WithCancel(t.Context())
	var mu sync.Mutex // protects acknowledged
	acknowledged := map[string]time.Time{}
	var wg sync.WaitGroup
	for writer := range 8 {
		wg.Go(func() {
			for n := 0; load.Err() == nil; n++ {
				key := fmt.Sprint(writer, "/", n)
				if _, err := db.Set(load, key, cluster.ValueOf(key)); err == nil {
					mu.Lock()
					acknowledged[key] = time.Now()
					mu.Unlock()
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	time.Sleep(2 * maxLoss)
	loss := time.Now()
	c.Kill()
	stop()
	wg.Wait()

	db = start()
	found := map[string]bool{}
	for item, err := range db.Scan(t.Context(), kv.All()) {
		must(t, err)
		found[item.Key] = string(item.Value) == string(cluster.ValueOf(item.Key))
	}
	due, lost := 0, time.Duration(0)
	for key, at := range acknowledged {
		if loss.Sub(at) > maxLoss {
			due++
		}
		if !found[key] {
			lost = max(lost, loss.Sub(at))
		}
	}
	if t.Logf("%d of %d writes are back after %v; the last %v are lost", len(found), len(acknowledged), time.Since(loss), lost); due < 100 || lost > maxLoss {
		t.Errorf("%d writes were older than %v", due, maxLoss)
	}
	_, err = db.Set(t.Context(), "after", nil)
	must(t, err)
}
