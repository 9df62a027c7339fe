package replkvtest

import (
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
)

// Cluster is an in-memory cluster. Its members are numbered from 0. Only DB, Len and ClientConfig
// may be called from goroutines other than the test's. The stores themselves can be used from any
// goroutine.
type Cluster struct {
	t  testing.TB
	in *cluster.Cluster
}

// Option is an option for NewCluster.
type Option func(*Cluster)

// WithConfig calls change with a member's configuration every time that member is opened.
func WithConfig(change func(i int, cfg *replkv.Config)) Option {
	return func(c *Cluster) { c.in.Config = change }
}

func init() {
	cluster.Manage = func(t testing.TB, in *cluster.Cluster) any { return manage(t, in) }
}

// NewCluster starts a cluster of n voters and waits until all of them are ready. When the test
// ends, it heals the network, restarts members that are down, checks that all members hold the same
// data and report the size of their files, closes them, and checks that they have left nothing
// behind.
func NewCluster(t testing.TB, n int, opts ...Option) *Cluster {
	t.Helper()
	c := manage(t, cluster.New(n))
	for _, o := range opts {
		o(c)
	}
	if err := c.in.Start(); err != nil {
		t.Fatalf("replkvtest: %v", err)
	}
	c.wait("the end of the first election", func() bool {
		return !slices.ContainsFunc(c.in.Up(), func(i int) bool { return c.DB(i).Status().Health.Cause == replkv.CauseElection })
	})
	return c
}

// manage ties a cluster to a test.
func manage(t testing.TB, in *cluster.Cluster) *Cluster {
	c := &Cluster{t: t, in: in}
	t.Cleanup(c.finish)
	return c
}

// Join starts a new member, which joins the cluster through the members that are up, and returns
// its number. It does not wait until the member is ready.
func (c *Cluster) Join() int {
	c.t.Helper()
	i := c.in.Add()
	c.open(i)
	return i
}

// Remove calls DB(by).Remove to remove member i, and waits until the removed member has stopped. If
// it was already down, it stays down.
func (c *Cluster) Remove(by, i int) {
	c.t.Helper()
	c.member("Remove", by)
	c.member("Remove", i)
	if err := c.in.Remove(by, i); err != nil {
		c.t.Fatalf("replkvtest: Remove of member %d: %v", i, err)
	}
}

// Move gives member i a new address, which it uses when it is restarted. The member must be down.
func (c *Cluster) Move(i int, addr string) {
	c.t.Helper()
	if !c.member("Move", i).Down {
		c.t.Fatalf("replkvtest: Move: member %d is up", i)
	}
	c.in.Members[i].Addr = addr
}

// member returns member i, and fails the test if there is none.
func (c *Cluster) member(verb string, i int) *cluster.Member {
	c.t.Helper()
	if i < 0 || i >= c.Len() {
		c.t.Fatalf("replkvtest: %s: there is no member %d; the members are 0 to %d", verb, i, c.Len()-1)
	}
	return c.in.At(i)
}

func (c *Cluster) open(i int) {
	c.t.Helper()
	if err := c.in.Open(i); err != nil {
		c.t.Fatalf("replkvtest: member %d: %v", i, err)
	}
}

// Len returns the number of members.
func (c *Cluster) Len() int { return c.in.Len() }

// DB returns the store of member i. After a Restart, it returns a new handle.
func (c *Cluster) DB(i int) *replkv.DB { return c.in.DB(i) }

// WaitReady waits until every member that is up is ready.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	if err := c.in.Ready(); err != nil {
		c.t.Fatalf("replkvtest: %v", err)
	}
}

// Leader waits until a majority follows the same leader, and returns the leader's number.
func (c *Cluster) Leader() int {
	c.t.Helper()
	leader, ok := 0, false
	c.wait("a leader", func() bool {
		leader, ok = c.in.LeaderNow()
		return ok
	})
	return leader
}

// Lead makes member i the leader, and waits until every member that is up follows it. The member must be a voter, or
// have joined as one. The members that are up must be able to reach each other.
func (c *Cluster) Lead(i int) {
	c.t.Helper()
	c.member("Lead", i)
	if err := c.in.Lead(i); err != nil {
		c.t.Fatalf("replkvtest: Lead: %v", err)
	}
}

// Quiesce waits until the cluster has finished what earlier calls have set in motion. Afterwards, every member that is
// up has applied all entries, so local reads see all writes. Members that have joined are voters, the archive has all
// changes, and no snapshot, repair, flush or compaction is in progress or waiting.
//
// It does not wait for work that only the passing of time causes, such as the expiry of a lease. The members that are
// up must be a majority and able to reach each other. Otherwise the test fails, with a message that says what is still
// busy. Stop your writers first: beside them, Quiesce fails, or returns in a pause between two writes.
func (c *Cluster) Quiesce() {
	c.t.Helper()
	if err := c.in.Quiesce(); err != nil {
		c.t.Fatalf("replkvtest: Quiesce: %v", err)
	}
}

// wait waits until ok returns true.
func (c *Cluster) wait(what string, ok func() bool) {
	c.t.Helper()
	if err := c.in.Await(c.in.Timeout(), ok); err != nil {
		c.t.Fatalf("replkvtest: waiting for %s: %v", what, err)
	}
}

// Partition splits the network into groups. Members can reach only the other members of their
// group. A member that is in no group cannot reach any other member.
func (c *Cluster) Partition(groups ...[]int) {
	c.t.Helper()
	for _, i := range slices.Concat(groups...) {
		c.member("Partition", i)
	}
	c.in.Partition(groups...)
}

// Cut blocks all traffic from one member to another. The other direction still works.
func (c *Cluster) Cut(from, to int) {
	c.t.Helper()
	c.member("Cut", from)
	c.member("Cut", to)
	c.in.Cut(from, to)
}

// Delay delays all traffic from one member to another by d.
func (c *Cluster) Delay(from, to int, d time.Duration) {
	c.t.Helper()
	c.member("Delay", from)
	c.member("Delay", to)
	c.in.Delay(from, to, d)
}

// Heal removes all partitions and cuts. Delays remain.
func (c *Cluster) Heal() { c.in.Net.Heal() }

// Crash stops member i as if its power had failed. Data that has not been synced may be lost.
func (c *Cluster) Crash(i int) {
	c.t.Helper()
	if c.member("Crash", i).Down {
		c.t.Fatalf("replkvtest: Crash: member %d is down already", i)
	}
	c.in.Crash(i)
}

// Stop shuts down member i.
func (c *Cluster) Stop(i int) {
	c.t.Helper()
	c.member("Stop", i)
	if err := c.in.Stop(i); err != nil {
		c.t.Errorf("replkvtest: Shutdown of member %d: %v", i, err)
	}
}

// Restart reopens member i with the data on its disk. It does not wait until the member is ready.
func (c *Cluster) Restart(i int) {
	c.t.Helper()
	if !c.member("Restart", i).Down {
		c.t.Fatalf("replkvtest: Restart: member %d is up", i)
	}
	c.open(i)
}

// finish runs at the end of every test.
func (c *Cluster) finish() {
	c.t.Helper()
	c.in.Net.Heal()
	if err := c.CheckEqual(); err != nil && !c.in.MayDiffer {
		c.t.Errorf("replkvtest: %v", err)
	}
	if err := c.in.Close(); err != nil {
		c.t.Errorf("replkvtest: %v", err)
	}
}

// CheckEqual restarts members that are down and waits until all members have applied the same
// entry. It then compares their data, their newest revisions, and the hashes of everything they
// have applied. It also compares the size that each member reports with its files.
func (c *Cluster) CheckEqual() error { return c.in.CheckEqual() }

// CheckEqual fails the test unless all members of a cluster reach the same applied entry and hold
// the same data, and each reports the size of its files. No writes may be in progress.
func CheckEqual(t testing.TB, dbs ...*replkv.DB) {
	t.Helper()
	if err := cluster.Equal(dbs); err != nil {
		t.Errorf("replkvtest: %v", err)
	}
}
