// Package cluster runs the members of a cluster in memory, on disks that can crash and a network
// that can be partitioned. It is controlled by tests (package replkvtest) and by the simulation
// (tests/sim).
package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/transport/memnet"
)

// Timeout limits how long this package waits. It is generous, because only failing tests ever reach
// it. See also Cluster.Timeout.
const Timeout = 30 * time.Second

// ElectionTimeout is short enough for a cluster to be ready in well under a second.
const ElectionTimeout = 250 * time.Millisecond

// SegmentBytes is a size for the files of a raft log in memory, where each sync copies the whole file.
const SegmentBytes = 96 << 10

// Cluster is an in-memory cluster. Members are numbered from 0. Methods that change a member must
// all be called from the same goroutine. DB, At and Len may be called from any goroutine.
type Cluster struct {
	Net          *memnet.Network
	Bootstrapped int // the first Bootstrapped members are in InitialCluster
	// With a Registry, all members have the same configuration: they join Name, and have Config.Voters
	// = Bootstrapped.
	Registry *Registry

	// Config and Edges, if set, can change a member's configuration each time the member is opened.
	Config func(i int, cfg *replkv.Config)
	Edges  func(i int, e *hook.Edges)

	MayDiffer bool // the test has planted a difference, which the check at its end must ignore
	// Planted is set by a test that expects a member to be found to differ, and to be repaired.
	Planted bool

	mu      sync.RWMutex // protects the slice; the goroutine that changes it reads it without the lock
	Members []*Member

	changed  chan struct{} // see hook.Edges.Changed
	crashes  uint64
	election time.Duration // the longest ElectionTimeout of any member
}

// Manage returns a *replkvtest.Cluster that controls c. Package replkvtest sets it.
var Manage func(t testing.TB, c *Cluster) any

// Timeout limits waits that include an election.
func (c *Cluster) Timeout() time.Duration { return Timeout + 4*c.election }

// Member is a member of the cluster. It may be up or down.
type Member struct {
	ID   string
	Addr string // the current address, or the one to use at the next start
	FS   *disk.Mem
	Down bool
	Out  bool // removed, so nothing is expected of it

	db       atomic.Pointer[replkv.DB]
	crashing atomic.Pointer[chan struct{}] // closed once the latest crash has saved the disk
}

// listener keeps a member from noticing that a crash has closed it. The member would stop and flush its state, which
// would turn the crash into a shutdown.
type listener struct {
	net.Listener
	member *Member
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if saved := l.member.crashing.Load(); err != nil && saved != nil {
		<-*saved
	}
	return conn, err
}

// DB returns the newest handle. It is closed while the member is down, and nil before the member is
// first started.
func (m *Member) DB() *replkv.DB { return m.db.Load() }

// Host returns the member's host in the in-memory network.
func (m *Member) Host() string {
	host, _, _ := net.SplitHostPort(m.Addr)
	return host
}

// New creates a cluster of n initial members, all of which are down.
func New(n int) *Cluster {
	c := &Cluster{Net: memnet.New(), Bootstrapped: n, changed: make(chan struct{}, 1)}
	for range n {
		c.Add()
	}
	return c
}

// Add adds a member, which is down at first, and returns its number.
func (c *Cluster) Add() int {
	i := len(c.Members)
	m := &Member{ID: fmt.Sprintf("m%d", i), Addr: fmt.Sprintf("m%d:1", i), FS: disk.NewMem(), Down: true}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Members = append(c.Members, m)
	return i
}

// DB returns member i's newest handle.
func (c *Cluster) DB(i int) *replkv.DB { return c.At(i).DB() }

// At returns member i.
func (c *Cluster) At(i int) *Member {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.Members[i]
}

// Len returns the number of members, including removed ones.
func (c *Cluster) Len() int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.Members)
}

// Open starts member i with the data on its disk.
func (c *Cluster) Open(i int) error {
	m := c.Members[i]
	c.Net.Revive(m.Host())
	l, err := c.Net.Listen(m.Addr)
	if err != nil {
		return err
	}
	cfg, edges := c.config(i)
	if cfg.Dial != nil {
		cfg.Listener = listener{l, m}
	} else { // a single store
		_ = l.Close()
	}
	v, err := replkv.Open(hook.WithEdges(cfg, edges))
	if err != nil {
		return errors.Join(err, l.Close())
	}
	m.db.Store(v)
	m.Down = false
	return nil
}

// Restore writes a backup to member i's disk. The member must be new and down.
func (c *Cluster) Restore(i int, backup io.Reader) error {
	cfg, edges := c.config(i)
	_, err := replkv.Restore(context.Background(), hook.WithEdges(cfg, edges), backup)
	return err
}

// config returns the configuration for opening member i.
func (c *Cluster) config(i int) (replkv.Config, hook.Edges) {
	m := c.Members[i]
	cfg := replkv.Config{Dir: "data", ID: m.ID, Addr: m.Addr, Dial: c.Net.Dialer(m.Host()),
		InsecurePeers: true, ElectionTimeout: ElectionTimeout}
	edges := hook.Edges{FS: m.FS, SegmentBytes: SegmentBytes, Changed: c.changed}
	if c.Registry != nil {
		cfg.Addr, cfg.Join, cfg.Voters, edges.Names = "", []string{Name}, c.Bootstrapped, resolver{c.Registry, m.Addr}
	} else if i < c.Bootstrapped {
		for _, first := range c.Members[:c.Bootstrapped] {
			cfg.InitialCluster = append(cfg.InitialCluster, replkv.Member{ID: first.ID, Addr: first.Addr})
		}
	} else {
		for j, other := range c.Members {
			if j != i && !other.Out {
				cfg.Join = append(cfg.Join, other.Addr)
			}
		}
	}
	// A test keeps its handles when it adds members, so the first member cannot restart with Join.
	bridge.BootstrapOf(&cfg).SoleMemberMayGrow = c.Bootstrapped == 1
	if c.Config != nil {
		c.Config(i, &cfg)
	}
	c.election = max(c.election, cfg.ElectionTimeout)
	if c.Edges != nil {
		c.Edges(i, &edges)
	}
	return cfg, edges
}

// Crash stops member i as a power failure would, so data that has not been synced may be lost. The
// member must be up.
func (c *Cluster) Crash(i int) {
	c.crashes++
	seed := c.crashes
	c.CrashTo(i, func(fs *disk.Mem) *disk.Mem { return disk.Crash(fs, seed) })
}

// CrashTo is like Crash, but left determines what is on the disk afterwards.
func (c *Cluster) CrashTo(i int, left func(*disk.Mem) *disk.Mem) {
	m := c.Members[i]
	// Disconnect the member before replacing its disk. The old handle keeps running on the old disk,
	// and the other members must not hear from it again.
	saved := make(chan struct{})
	m.crashing.Store(&saved)
	c.Net.Kill(m.Host())
	m.FS = left(m.FS)
	close(saved)
	m.Down = true
	hook.Inspect(m.DB()).Abandon()
	_ = m.DB().Close() // on the old disk, so the result does not matter
}

// Stop shuts down member i.
func (c *Cluster) Stop(i int) error {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	m := c.Members[i]
	err := m.DB().Shutdown(ctx)
	m.Down = true
	return err
}

// Remove asks member caller to remove member i. If member i is up, Remove then waits until it has
// noticed and stopped.
func (c *Cluster) Remove(caller, i int) error {
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout())
	defer cancel()
	m := c.Members[i]
	if _, err := c.DB(caller).Remove(ctx, m.ID); err != nil {
		return err
	}
	m.Out = true
	if m.Down {
		return nil
	}
	select {
	case <-m.DB().Done():
	case <-ctx.Done():
		return fmt.Errorf("member %d did not learn that it was removed: %+v", i, m.DB().Status())
	}
	if err := m.DB().Err(); !errors.Is(err, replkv.ErrRemoved) {
		return fmt.Errorf("removed member %d stopped with an unexpected error: %w", i, err)
	}
	return nil
}

// Up returns the members that are running.
func (c *Cluster) Up() (up []int) {
	for i, m := range c.Members {
		if !m.Down && !m.Out {
			up = append(up, i)
		}
	}
	return up
}

// In returns the number of members that have not been removed.
func (c *Cluster) In() (n int) {
	for _, m := range c.Members {
		if !m.Out {
			n++
		}
	}
	return n
}

// LeaderNow returns the member that considers itself the leader and is considered the leader by a
// majority. It returns false if there is currently none.
func (c *Cluster) LeaderNow() (int, bool) {
	votes := map[string]int{}
	var leaders []int
	for _, i := range c.Up() {
		s := c.DB(i).Status()
		if votes[s.LeaderID]++; s.Role == "leader" {
			leaders = append(leaders, i)
		}
	}
	for _, i := range leaders {
		if votes[c.Members[i].ID] > c.In()/2 {
			return i, true
		}
	}
	return -1, false
}

// Ready waits until every member that is up is ready.
func (c *Cluster) Ready() error {
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout())
	defer cancel()
	for _, i := range c.Up() {
		if err := c.DB(i).Ready(ctx); err != nil {
			return fmt.Errorf("member %d did not become ready: %w", i, err)
		}
	}
	return nil
}

// Start opens the members of a new cluster and waits until they are ready. It also waits until the cluster
// has raised its format, because that adds a log entry and delays changes of the membership.
func (c *Cluster) Start() error {
	for i := range c.Members {
		if err := c.Open(i); err != nil {
			return fmt.Errorf("member %d: %w", i, err)
		}
	}
	err := c.Await(c.Timeout(), func() bool {
		leader, ok := c.LeaderNow()
		return ok && !hook.Inspect(c.DB(leader)).Bootstrapping()
	})
	if err := c.Ready(); err != nil {
		return err
	}
	if err != nil {
		return fmt.Errorf("the cluster did not raise its format: %w", err)
	}
	return nil
}

// Partition splits the network into groups. Members can only reach others in the same group. A
// member that is not in any group is isolated.
func (c *Cluster) Partition(groups ...[]int) {
	hosts := make([][]string, len(groups))
	var named []int
	for g, group := range groups {
		for _, i := range group {
			hosts[g] = append(hosts[g], c.Members[i].Host())
		}
		named = append(named, group...)
	}
	for i, m := range c.Members {
		if !slices.Contains(named, i) {
			hosts = append(hosts, []string{m.Host()})
		}
	}
	c.Net.Partition(hosts...)
}

// Cut blocks all traffic from one member to another, but not in the other direction.
func (c *Cluster) Cut(from, to int) { c.Net.Cut(c.Members[from].Host(), c.Members[to].Host()) }

// Delay delays all traffic from one member to another by d.
func (c *Cluster) Delay(from, to int, d time.Duration) {
	c.Net.Delay(c.Members[from].Host(), c.Members[to].Host(), d)
}

// Close closes all members, and returns an error if they leave anything behind.
func (c *Cluster) Close() error {
	var errs []error
	for i, m := range c.Members {
		if db := m.DB(); db != nil {
			if err := CloseAndCheck(db); err != nil {
				errs = append(errs, fmt.Errorf("member %d: %w", i, err))
			}
		}
	}
	if err := Poll(Timeout, func() bool { return c.Net.Conns() == 0 }); err != nil {
		errs = append(errs, fmt.Errorf("%d connections are still open", c.Net.Conns()))
	}
	return errors.Join(errs...)
}

// CloseAndCheck closes db, and returns an error if it leaves anything behind. Leaving something
// behind is allowed if the store had already stopped because of an error.
func CloseAndCheck(db *replkv.DB) error {
	stopped := db.Err()
	if err := db.Close(); err != nil {
		return fmt.Errorf("close: %w", err)
	}
	if left := hook.Inspect(db).Leaks(); left != "" && stopped == nil {
		return fmt.Errorf("left behind: %s", left)
	}
	return nil
}
