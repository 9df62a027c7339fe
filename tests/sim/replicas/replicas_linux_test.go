package replicas

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/tests/sim/workload"
)

const (
	theCommand = "REPLKV_TEST_COMMAND" // the built program; set only inside the test's own network
	name       = "app.test"
	timeout    = 90 * time.Second
)

// TestReplicasComeAndGo does to a store under load what an orchestrator does to a stateless
// service.
func TestReplicasComeAndGo(t *testing.T) {
	if os.Getenv("REPLKV_TEST_HOSTS") == "" {
		t.Skip("set REPLKV_TEST_HOSTS=1 to run this test")
	}
	if os.Getenv(theCommand) == "" {
		process.RunInOwnNetwork(t, func() []string {
			command := filepath.Join(t.TempDir(), "replkv")
			if out, err := exec.Command("go", "-C", "../../../cmd/replkv", "build", "-ldflags=-s -w", "-o", command, ".").CombinedOutput(); err != nil {
				t.Fatalf("building cmd/replkv failed: %v\n%s", err, out)
			}
			return []string{theCommand + "=" + command, "REPLKV_SECRET=" + secret.Generate()}
		})
		return
	}
	a := newApp(t)
	a.scaleUp(3)
	a.settle()

	var mu sync.Mutex // protects counts
	counts := map[string]int{}
	load := workload.New(workload.Config{Cluster: a, Names: []string{"append", "bank", "register", "set", "watch"}, Seed: 1, Start: 1, Shared: true,
		Excused: []error{kv.ErrClosed}, ElectionTimeout: time.Second, Delay: 20 * time.Millisecond, Pause: 300 * time.Millisecond,
		Fail: t.Errorf, Picture: filepath.Join(os.TempDir(), "replicas.html"), Count: func(event string, n int) {
			mu.Lock()
			defer mu.Unlock()
			counts[event] += n
		}})
	if err := load.Begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer load.Abandon()
	ctx, cancel := context.WithCancel(t.Context())
	load.Run(ctx, func() {
		defer cancel()
		a.rollOut(syscall.SIGTERM)
		a.rollOut(syscall.SIGKILL)
		a.scaleUp(4)
		a.scaleDown(4, syscall.SIGTERM) // these include all voters
		a.settle()
		a.loseDisk()
		a.settle()
	})
	load.WriteEverywhere(t.Context())
	load.Settle(t.Context())
	if err := load.ReadPast(t.Context()); err != nil {
		t.Fatal(err)
	}
	load.Check()
	t.Log(counts)
}

// app is a service whose replicas all have the same command line.
type app struct {
	t       *testing.T
	network *process.Network
	dns     *process.Process
	records string // the name server's file
	started int
	listed  []*replica // oldest first

	mu      sync.Mutex // protects the field below
	serving []*replica
}

type replica struct {
	*process.Process
	number int
	dir    string
	client *client.Client
}

func (r *replica) host() string { return fmt.Sprintf("app-%d", r.number) }
func (r *replica) ip() string   { return fmt.Sprintf("10.0.0.%d", r.number) }

func (a *app) check(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

// newApp starts a name server that has no upstream servers.
func newApp(t *testing.T) *app {
	dir := t.TempDir()
	a := &app{t: t, network: process.NewNetwork(t), records: filepath.Join(dir, "records")}
	conf := filepath.Join(dir, "resolv.conf")
	a.check(os.WriteFile(conf, []byte("nameserver "+process.Gateway+"\n"), 0o644))
	a.check(os.WriteFile(a.records, nil, 0o644))
	a.check(syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	a.check(syscall.Mount(conf, "/etc/resolv.conf", "", syscall.MS_BIND, ""))
	cmd := exec.Command("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/test/", "--addn-hosts="+a.records,
		"--bind-interfaces", "--listen-address="+process.Gateway)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var err error
	a.dns, err = process.Start(cmd)
	a.check(err)
	t.Cleanup(a.dns.Kill)
	if cluster.Poll(timeout, func() bool { return strings.Contains(a.dns.Log.String(), "read "+a.records) }) != nil {
		t.Fatalf("dnsmasq: %s", &a.dns.Log)
	}
	return a
}

// list makes the name resolve to these replicas.
func (a *app) list(replicas []*replica) {
	a.listed = replicas
	var records strings.Builder
	for _, r := range replicas {
		fmt.Fprintln(&records, r.ip(), name)
	}
	a.check(os.WriteFile(a.records+".new", []byte(records.String()), 0o644))
	a.check(os.Rename(a.records+".new", a.records))
	a.check(a.dns.Signal(syscall.SIGHUP))
}

func (a *app) start(r *replica) {
	cmd := exec.Command(os.Getenv(theCommand), "serve", "--join", name+":7000", "--voters", "3", "--replace-after", "5s", "--cache", "16MiB",
		"--metrics", ":8080")
	cmd.Dir = r.dir
	r.Process = a.network.Start(r.host(), r.number, cmd)
}

func (a *app) awaitReady(r *replica) {
	a.t.Helper()
	var err error
	if cluster.Poll(timeout, func() bool { err = process.Probe(r.ip() + ":8080"); return err == nil }) != nil {
		a.t.Fatalf("%s is not ready: %v", r.host(), err)
	}
	for _, want := range []string{"metrics at ", fmt.Sprintf("member %s is ready at %s:7000", r.host(), r.ip())} {
		if line, err := r.Line(timeout); err != nil || !strings.HasPrefix(line, want) {
			a.t.Fatalf("got %q, %v, want %q", line, err, want)
		}
	}
}

// rollOut replaces all replicas under a heavy load. It stops an old one as soon as a new one passes
// /readyz.
func (a *app) rollOut(signal syscall.Signal) {
	finish := a.flood()
	for range len(a.listed) {
		a.scaleUp(1)
		a.scaleDown(1, signal)
	}
	finish()
}

// scaleUp starts replicas before the name resolves to them, and waits until they are ready.
func (a *app) scaleUp(n int) {
	var added []*replica
	for range n {
		a.started++
		r := &replica{number: a.started, dir: a.t.TempDir()}
		var err error
		r.client, err = client.Dial(client.Config{Endpoints: []string{r.ip() + ":7000", name + ":7000"}, Secret: os.Getenv("REPLKV_SECRET")})
		a.check(err)
		a.t.Cleanup(func() { r.client.Close() })
		a.start(r)
		added = append(added, r)
	}
	a.list(slices.Concat(a.listed, added))
	for _, r := range added {
		a.awaitReady(r)
	}
	a.serve()
}

func (a *app) serve() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.serving = a.listed
}

// serves returns one of the replicas that serve.
func (a *app) serves(i int) *replica {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.serving[i%len(a.serving)]
}

// scaleDown stops the oldest replicas at once, and deletes their disks.
func (a *app) scaleDown(n int, signal syscall.Signal) {
	old := a.listed[:n]
	a.list(a.listed[n:])
	began := time.Now()
	for _, r := range old {
		a.check(r.Signal(signal))
	}
	for _, r := range old {
		if err := r.Wait(); signal != syscall.SIGKILL {
			a.check(err)
		}
		a.check(os.RemoveAll(r.dir))
	}
	a.t.Logf("stopping %d took %v", n, time.Since(began).Round(100*time.Millisecond))
	a.serve()
}

func (a *app) loseDisk() {
	r := a.listed[0]
	r.Kill()
	r.dir = a.t.TempDir()
	a.start(r)
	a.awaitReady(r)
}

// settle waits until the members are exactly the replicas that run, and all of them vote.
func (a *app) settle() {
	a.t.Helper()
	var got kv.Membership
	var err error
	if cluster.Poll(timeout, func() bool {
		got, err = a.listed[0].client.Members(a.t.Context())
		return got.Voters() == len(a.listed) && len(got.Members) == len(a.listed) && !slices.ContainsFunc(a.listed, func(r *replica) bool {
			_, in := got.Find(r.host())
			return !in
		})
	}) != nil {
		a.t.Fatalf("the members are %v, %v", got, err)
	}
}

// Len, Member, Leader and Up implement workload.Cluster. Each of its members stands for a replica
// that serves.
func (a *app) Len() int { return 7 }

func (a *app) Member(i int) (concurrency.Store, string) {
	r := a.serves(i)
	return kv.SubStore(r.client, "workload/"), r.host()
}

func (a *app) Leader() (int, bool) { return 0, false }
func (a *app) Up() []int           { return []int{0, 1, 2} }
