//go:build full && linux

package hostile

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

const members = 3

// cluster consists of three members, each in its own process.
type cluster struct {
	*process.Cluster
	t     *testing.T
	env   []string
	dir   string
	addrs []string
	tls   *tls.Config             // for clients; nil if the cluster does not use certificates
	kv    [members]*client.Client // a client for each member, created at the start
}

// spare is a cluster that is started in advance, so that it can elect its first leader while the
// previous test is running.
var spare *cluster

// start returns a cluster that is ready. env is added to the environment of its members.
func start(t *testing.T, env ...string) *cluster {
	t.Helper()
	if len(env) > 0 {
		return startIn(t, t.TempDir(), env...)
	}
	c := spare
	if c == nil {
		c = launch(t, "", nil)
	}
	spare = nil
	c.serve(t)
	spare = launch(t, "", nil)
	return c
}

// startIn is like start, but keeps the members' directories m0, m1 and m2 in dir.
func startIn(t *testing.T, dir string, env ...string) *cluster {
	t.Helper()
	c := launch(t, dir, env)
	c.serve(t)
	return c
}

// launch starts a cluster's members. If dir is "", it creates a directory.
func launch(t *testing.T, dir string, env []string) *cluster {
	t.Helper()
	sweep.Alone(t, "measures how long other clients wait")
	c := &cluster{t: t, env: env, dir: dir}
	if dir == "" {
		var err error
		if c.dir, err = os.MkdirTemp("", "hostile"); err != nil {
			t.Fatal(err)
		}
	}
	if slices.Contains(env, secureEnv+"=yes") {
		c.tls = c.certify()
	}
	var err error
	if c.Cluster, err = process.NewCluster(c.dir, "m0", "m1", "m2"); err != nil {
		t.Fatal(err)
	}
	c.addrs = c.Addrs()
	for i := range members {
		c.run(i)
	}
	return c
}

// serve waits until the members are ready, and kills them when the test ends.
func (c *cluster) serve(t *testing.T) {
	t.Helper()
	c.t = t
	t.Cleanup(func() { os.RemoveAll(c.dir) })
	c.EndWith(t)
	for i := range members {
		c.kv[i] = c.client(c.addrs[i])
	}
	c.healthy()
}

// run starts a member's process.
func (c *cluster) run(i int) {
	c.t.Helper()
	m, cmd := c.Members[i], exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), memberEnv+"="+m.ID, tableEnv+"="+c.Table(nil), dirEnv+"="+filepath.Join(m.Dir, "data"))
	cmd.Env = append(cmd.Env, c.env...)
	if err := m.Start(cmd); err != nil {
		c.t.Fatal(err)
	}
}

// dial returns a connection to a member.
func (c *cluster) dial(member int, opts ...grpc.DialOption) *grpc.ClientConn {
	c.t.Helper()
	creds := insecure.NewCredentials()
	if c.tls != nil {
		creds = credentials.NewTLS(c.tls)
	}
	conn, err := grpc.NewClient(c.addrs[member], append(opts, grpc.WithTransportCredentials(creds))...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

func (c *cluster) client(members ...string) *client.Client {
	c.t.Helper()
	kv, err := client.Dial(client.Config{Endpoints: members, TLS: c.tls, Insecure: c.tls == nil})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { kv.Close() })
	return kv
}

// fill writes the given number of incompressible values.
func (c *cluster) fill(keys, bytes int) {
	c.t.Helper()
	kv, value := c.client(c.addrs...), make([]byte, bytes)
	rand.Read(value)
	var callers sync.WaitGroup
	for w := range 16 {
		callers.Go(func() {
			for i := w; i < keys; i += 16 {
				if _, err := kv.Set(c.t.Context(), fmt.Sprintf("fill/%05d", i), value); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	callers.Wait()
}

// healthy fails the test unless a write and a read through each member succeed within 20 s.
func (c *cluster) healthy() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	for i, kv := range c.kv {
		key := fmt.Sprintf("healthy/%d", i)
		for {
			_, err := kv.Set(ctx, key, []byte("yes"))
			if err == nil {
				_, err = kv.Get(ctx, key)
			}
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				c.t.Fatalf("m%d does not respond: %v", i, err)
			}
			time.Sleep(20 * time.Millisecond) // pause between attempts
		}
	}
}

// bounds limits what an attack may cost. The limits are meant for a busy machine with two cores.
type bounds struct {
	memory int           // by how many MiB a member's peak memory may grow
	files  int           // by how many a member's open descriptors may grow
	usual  time.Duration // how long the neighbour's calls may take, except for the slowest tenth
}

// slowest limits how long any of the neighbour's calls may take.
const slowest = 10 * time.Second

// survives runs an attack while a neighbour is using the cluster. The test fails if the attack
// exceeds b, if any of the neighbour's calls fails, or if the cluster is not healthy afterwards.
// attack must return without releasing its resources.
func (c *cluster) survives(b bounds, attack func()) {
	c.t.Helper()
	var memory, files [members]int
	for i := range members {
		if err := os.WriteFile(c.proc(i, "clear_refs"), []byte("5"), 0); err != nil { // resets the peak
			c.t.Fatal(err)
		}
		memory[i], files[i] = c.peakMemory(i), c.files(i)
	}
	n := c.neighbour()
	attack()
	n.busy(90)
	for i := range members {
		more, opened := c.peakMemory(i)-memory[i], c.files(i)-files[i]
		c.t.Logf("m%d used %d MiB and %d descriptors", i, more, opened)
		if more > b.memory {
			c.t.Errorf("m%d used %d MiB, but the limit is %d", i, more, b.memory)
		}
		if opened > b.files {
			c.t.Errorf("m%d used %d descriptors, but the limit is %d", i, opened, b.files)
		}
	}
	n.served(b.usual)
	c.healthy()
}

func (c *cluster) proc(i int, file string) string {
	return fmt.Sprintf("/proc/%d/%s", c.Members[i].Pid(), file)
}

// peakMemory returns a member's peak resident memory in MiB.
func (c *cluster) peakMemory(i int) (mib int) {
	c.t.Helper()
	b, _ := os.ReadFile(c.proc(i, "status"))
	_, rest, _ := strings.Cut(string(b), "VmHWM:")
	if _, err := fmt.Sscan(rest, &mib); err != nil {
		c.t.Fatalf("m%d has exited", i)
	}
	return mib >> 10
}

// files returns how many descriptors a member has open.
func (c *cluster) files(i int) int {
	c.t.Helper()
	open, err := os.ReadDir(c.proc(i, "fd"))
	if err != nil {
		c.t.Fatalf("m%d has exited: %v", i, err)
	}
	return len(open)
}

// neighbour is a well-behaved client that writes and reads through all members.
type neighbour struct {
	t    *testing.T
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu     sync.Mutex // protects the fields below
	took   []time.Duration
	failed []error
}

func (c *cluster) neighbour() *neighbour {
	n := &neighbour{t: c.t}
	ctx, stop := context.WithCancel(c.t.Context())
	n.stop = stop
	for i, addr := range c.addrs {
		kv := c.client(addr)
		n.wg.Go(func() {
			for j := 0; ctx.Err() == nil; j++ {
				key := fmt.Sprintf("neighbour/%d/%d", i, j%100)
				began := time.Now()
				_, err := kv.Set(context.Background(), key, []byte(key))
				if err == nil {
					_, err = kv.Get(context.Background(), key)
				}
				n.note(time.Since(began), err)
				time.Sleep(10 * time.Millisecond) // limits its rate
			}
		})
	}
	return n
}

func (n *neighbour) note(took time.Duration, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.took = append(n.took, took)
	if err != nil {
		n.failed = append(n.failed, err)
	}
}

func (n *neighbour) calls() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.took)
}

// busy waits until the neighbour has made the given number of further calls.
func (n *neighbour) busy(calls int) {
	n.t.Helper()
	until, end := n.calls()+calls, time.Now().Add(time.Minute)
	for n.calls() < until {
		if time.Now().After(end) {
			n.t.Fatal("the neighbour is not making any progress")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// served stops the neighbour, and fails the test if any of its calls failed or took too long. A
// call is a write followed by a read.
func (n *neighbour) served(usual time.Duration) {
	n.t.Helper()
	n.stop()
	n.wg.Wait()
	slices.Sort(n.took)
	most, worst := n.took[len(n.took)*9/10], n.took[len(n.took)-1]
	n.t.Logf("the neighbour made %d calls: nine out of ten took at most %v, and the slowest took %v", len(n.took), most, worst)
	if len(n.failed) > 0 {
		n.t.Errorf("%d of the neighbour's %d calls failed, the first with: %v", len(n.failed), len(n.took), n.failed[0])
	}
	if most > usual || worst > slowest {
		n.t.Errorf("the neighbour waited too long: the limits are %v and %v", usual, slowest)
	}
}
