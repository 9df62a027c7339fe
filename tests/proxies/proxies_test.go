//go:build full && unix

package proxies

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

const (
	watches = 300
	timeout = time.Minute // only a failing run reaches it
)

// These configurations follow docs/client.md. They take the directory, the proxy's address and the
// members'.
const (
	nginxConfig = `daemon off; master_process off; pid %[1]s/pid; error_log stderr crit;
events { worker_connections 4096; }
http {
	access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/p; fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/s;
	upstream replkv { server %[3]s max_fails=0; server %[4]s max_fails=0; server %[5]s max_fails=0; keepalive 64; }
	server {
		listen %[2]s http2;
		location / { grpc_pass grpc://replkv; client_max_body_size 0; }
	}
}
`
	haproxyConfig = `# %[1]s
global
	maxconn 1000
defaults
	mode http
	timeout connect 2s
	timeout client 1m
	timeout server 1m
listen replkv
	bind %[2]s proto h2
	balance roundrobin
	option redispatch 1
	default-server proto h2 check inter 200ms
	server a %[3]s
	server b %[4]s
	server c %[5]s
`
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for began := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > timeout {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

func TestProxies(t *testing.T) {
	if os.Getenv("REPLKV_PROXIES") == "" {
		t.Skip("set REPLKV_PROXIES=1; it needs nginx and haproxy")
	}
	node := filepath.Join(t.TempDir(), "node")
	if out, err := exec.Command("go", "build", "-o", node, "../../examples/node").CombinedOutput(); err != nil {
		t.Fatalf("building examples/node failed: %v: %s", err, out)
	}
	for name, proxy := range map[string]struct{ config, flags string }{"nginx": {nginxConfig, "-e stderr -c"}, "haproxy": {haproxyConfig, "-db -f"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c, err := process.NewCluster(dir, "1", "2", "3")
			check(t, err)
			c.EndWith(t)
			start := func(m *process.Member) {
				check(t, m.Start(exec.Command(node, "-addr", m.Addr, "-dir", m.Dir, m.ID, c.Table(m))))
			}
			for _, m := range c.Members {
				start(m)
			}
			for _, m := range c.Members {
				check(t, m.Await("is ready", timeout))
			}
			front, err := process.NewCluster(dir, name)
			check(t, err)
			front.EndWith(t)
			file, addr := filepath.Join(dir, "config"), front.Members[0].Addr
			check(t, os.WriteFile(file, fmt.Appendf(nil, proxy.config, dir, addr, c.Members[0].Addr, c.Members[1].Addr, c.Members[2].Addr), 0o600))
			check(t, front.Members[0].Start(exec.Command(name, append(strings.Fields(proxy.flags), file)...)))

			app := startApplication(t, addr)
			for _, signal := range []os.Signal{syscall.SIGTERM, syscall.SIGKILL} {
				app.orderly.Store(signal == syscall.SIGTERM)
				for _, m := range c.Members {
					check(t, m.Signal(signal))
					if err := m.Wait(); err != nil && signal == syscall.SIGTERM {
						t.Fatal(err)
					}
					app.awaitWork()
					start(m)
					check(t, m.Await("is ready", timeout))
					app.awaitWork()
				}
			}
			app.judge()
		})
	}
}

// application uses a store through one address.
type application struct {
	t       *testing.T
	c       *client.Client
	table   kv.Table[int64]
	mirror  *kv.Mirror[int64]
	session *concurrency.Session
	jobs    queue.Queue[int64]

	orderly atomic.Bool // no call may fail
	stop    func()      // ends the calls
	// These count adds that have succeeded or may have, the jobs that were enqueued, and the
	// watches that have seen the last write.
	added, unknown, enqueued, woken atomic.Int64
	done                            sync.Map // the values of finished jobs
}

func startApplication(t *testing.T, addr string) *application {
	c, err := client.Dial(client.Config{Endpoints: []string{addr}, Insecure: true})
	check(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var background, calls sync.WaitGroup
	t.Cleanup(func() { cancel(); calls.Wait(); background.Wait(); c.Close() })
	a := &application{t: t, c: c, table: kv.Table[int64]{Store: c, Prefix: "table/"}, jobs: queue.Queue[int64]{Store: c, Prefix: "jobs/"}}
	a.orderly.Store(true)
	ready, end := context.WithTimeout(ctx, timeout)
	defer end()
	check(t, c.Ready(ready))
	a.mirror, err = a.table.Mirror(ctx)
	check(t, err)
	a.session, err = concurrency.NewSession(ctx, c, 20*time.Second)
	check(t, err)
	_, err = concurrency.NewMutex(a.session, "lock").Lock(ctx)
	check(t, err)
	from, err := c.Revision(ctx)
	check(t, err)
	for range watches {
		background.Go(func() {
			for _, err := range c.Watch(ctx, kv.Key("last"), kv.AfterRevision(from)) {
				if err == nil {
					a.woken.Add(1)
				} else if ctx.Err() == nil {
					t.Errorf("a watch has ended: %v", err)
				}
			}
		})
	}
	background.Go(func() {
		err := a.jobs.Work(ctx, 2, func(_ context.Context, job *queue.Job[int64]) error {
			a.done.Store(job.Value, true)
			return nil
		})
		if ctx.Err() == nil {
			t.Errorf("the worker has ended: %v", err)
		}
	})
	var stopped atomic.Bool
	a.stop = func() { stopped.Store(true); calls.Wait() }
	for _, call := range []func(context.Context) error{a.add, a.enqueue, a.read} {
		calls.Go(func() {
			for ; !stopped.Load() && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				if err := call(ctx); err != nil && a.orderly.Load() && ctx.Err() == nil {
					t.Errorf("a call has failed during the orderly stops: %v", err)
				}
			}
		})
	}
	return a
}

func (a *application) add(ctx context.Context) error {
	sum, err := a.c.Add(ctx, "sum", 1)
	if err != nil {
		if kv.OutcomeOf(err) != kv.OutcomeNotDone {
			a.unknown.Add(1)
		}
		return err
	}
	a.added.Add(1)
	_, err = a.table.Set(ctx, fmt.Sprint(sum%50), sum)
	return err
}

func (a *application) enqueue(ctx context.Context) error {
	_, err := a.jobs.Enqueue(ctx, a.enqueued.Load())
	if err == nil {
		a.enqueued.Add(1)
	}
	return err
}

func (a *application) read(ctx context.Context) error {
	if _, err := a.c.Get(ctx, "sum"); err != nil && a.added.Load() > 1 {
		return err
	}
	_, err := a.stored(ctx)
	return err
}

func (a *application) stored(ctx context.Context) (map[string]int64, error) {
	values := map[string]int64{}
	for e, err := range a.table.Scan(ctx, kv.All()) {
		if err != nil {
			return nil, err
		}
		values[e.Key] = e.Value
	}
	return values, nil
}

// awaitWork waits until the application has made some progress.
func (a *application) awaitWork() {
	from := a.added.Load()
	await(a.t, "adds", func() bool { return a.added.Load() > from+10 })
}

func (a *application) judge() {
	t, ctx := a.t, a.t.Context()
	a.stop()
	last, err := a.c.Set(ctx, "last", nil)
	check(t, err)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	check(t, a.mirror.Await(limited, last))
	stored, err := a.stored(ctx)
	if mirrored, _, stopped := a.mirror.All(); err != nil || stopped != nil || !maps.Equal(mirrored, stored) {
		t.Errorf("the mirror has %v and %v, and the store %v and %v", mirrored, stopped, stored, err)
	}
	if sum, err := a.c.Add(ctx, "sum", 0); err != nil || sum < a.added.Load() || sum > a.added.Load()+a.unknown.Load() {
		t.Errorf("the sum is %d after %d adds and %d unknown outcomes: %v", sum, a.added.Load(), a.unknown.Load(), err)
	}
	await(t, "all watches", func() bool { return a.woken.Load() == watches })
	for n := range a.enqueued.Load() {
		await(t, fmt.Sprint("job ", n), func() bool { _, ok := a.done.Load(n); return ok })
	}
	if err := a.session.Err(); err != nil {
		t.Errorf("the lock is lost: %v", err)
	}
	t.Logf("%d adds, %d unknown outcomes, %d jobs", a.added.Load(), a.unknown.Load(), a.enqueued.Load())
}
