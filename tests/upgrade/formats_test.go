//go:build full

package upgrade

import (
	"archive/zip"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
)

// oldFormats has the first and the last format that a rolling upgrade raises.
var oldFormats = []uint32{1, 5}

// TestOldFormat upgrades a cluster that v0.10.0 runs in an old format, and goes back. The format
// must rise without "replkv upgrade".
func TestOldFormat(t *testing.T) {
	t.Parallel()
	for _, format := range oldFormats {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			c := restoreOldCluster(t, format)
			c.startLoads()
			c.rollOutAndBack(func() { c.until(healthy, c.old, "check") })
			c.checkData()
		})
	}
}

// TestOldFormatWithMemberDown is like TestOldFormat, but a non-voter is down, so a leader of
// v0.10.0 refuses to raise the format. The non-voter returns at the end.
func TestOldFormatWithMemberDown(t *testing.T) {
	t.Parallel()
	for _, format := range oldFormats {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			c := restoreOldCluster(t, format)
			down := c.addNonvoter()
			c.wantFormat(down, format)
			down.stop()
			c.startLoads()
			c.rollOutAndBack(func() { c.awaitAllExcept(down) })
			down.start(c.old)
			c.members = append(c.members, down)
			c.work()
			c.checkData()
		})
	}
}

// oldCluster has three voters, and began with a backup of an old format.
type oldCluster struct {
	*operator
	format   uint32             // of the backup
	fourth   *process.Member    // not a member until addNonvoter
	restored map[string]kv.Item // the items of the backup
}

// restoreOldCluster restores a fixture of tests/compat with v0.10.0, which keeps its format, and
// lets two more members join.
func restoreOldCluster(t *testing.T, format uint32) *oldCluster {
	op := newOperatorFrom(t, release010)
	fixture, err := zip.OpenReader(fmt.Sprintf("../compat/testdata/format%d/backup.zip", format))
	must(t, err)
	defer fixture.Close()
	unpacked := t.TempDir()
	must(t, os.CopyFS(unpacked, fixture))

	processes, err := process.NewCluster(t.TempDir(), "a", "b", "c", "d")
	must(t, err)
	processes.EndWith(t)
	a := processes.Members[0]
	mustRun(t, unpacked, op.old.replkv, "restore", filepath.Join(unpacked, "backup"), "--dir", a.Dir, "--id", a.ID, "--addr", a.Addr)
	op.startEach(processes.Members[:3])

	c := &oldCluster{
		operator: op,
		format:   format,
		fourth:   processes.Members[3],
	}
	c.restored = c.itemsOf(op.members[0])
	if len(c.restored) == 0 {
		t.Fatal("the restored cluster has no keys")
	}
	op.token = op.setExpiring("token")
	op.first = int64(op.token.item.ModRevision)
	return c
}

func (c *oldCluster) addNonvoter() *member {
	m := &member{
		Member: c.fourth,
		t:      c.t,
		join:   strings.Join(c.endpoints, ","),
	}
	c.until("", c.old, "member", "add", m.ID, m.Addr, "--nonvoter")
	m.start(c.old)
	c.until(healthy, c.old, "check")
	return m
}

// awaitAllExcept waits until the status shows that m is down, and that each voter leads or follows.
func (c *oldCluster) awaitAllExcept(m *member) {
	c.t.Helper()
	answering := regexp.MustCompile(`(?m)^ +\w+ +\S+ +(leader|follower) `)
	var out string
	var err error
	shown := func() bool {
		out, err = c.try(c.old, "status")
		return err == nil && strings.Contains(out, "DEGRADED: member "+m.ID+" is down") && len(answering.FindAllString(out, -1)) == len(c.members)
	}
	if cluster.Poll(timeout, shown) != nil {
		c.t.Fatalf("replkv status: %v, want only member %s to be down in:\n%s", err, m.ID, out)
	}
}

// rollOutAndBack restarts each voter with this release, and then with v0.10.0. The first voter
// follows a leader of v0.10.0. awaitVoters waits until the next voter may stop.
func (c *oldCluster) rollOutAndBack(awaitVoters func()) {
	first := c.members[0]
	leader := c.members[2]
	c.lead(leader)
	first.stop()
	c.work()
	c.wantFormat(leader, c.format)
	if role := c.statusOf(leader).Role; role != "leader" {
		c.t.Fatalf("member %s is a %s, want it to lead when the first member is upgraded", leader.ID, role)
	}

	started := time.Now()
	first.start(c.next)
	c.wantFormat(first, servedFormat)
	c.writeThrough(first)
	c.t.Logf("the first upgraded member accepted a write %v after its start", time.Since(started))
	awaitVoters()
	c.work()

	restart := func(m *member, r release) {
		m.stop()
		m.start(r)
		c.writeThrough(m)
		c.wantFormat(m, servedFormat)
		awaitVoters()
		c.work()
		c.token.check()
	}
	for _, m := range c.members[1:] {
		restart(m, c.next)
	}
	for _, m := range c.members {
		restart(m, c.old)
	}
}

func (c *oldCluster) statusOf(m *member) *replkvv1.StatusResponse {
	c.t.Helper()
	status, err := c.dial(m.Addr).Status(c.t.Context())
	c.must(err)
	if status.Id != m.ID {
		c.t.Fatalf("got the status of member %s, want that of %s", status.Id, m.ID)
	}
	return status
}

func (c *oldCluster) wantFormat(m *member, want uint32) {
	c.t.Helper()
	if got := c.statusOf(m).Format; got != want {
		c.t.Fatalf("member %s has format %d, want %d", m.ID, got, want)
	}
}

// writeThrough makes one write with a client that knows only m.
func (c *oldCluster) writeThrough(m *member) {
	c.t.Helper()
	write := call{
		Op:    "set",
		Key:   fmt.Sprint("through/", m.ID, "/", len(c.writes)),
		Value: m.ID,
		Began: time.Now().UnixNano(),
	}
	rev, err := c.dial(m.Addr).Set(c.t.Context(), write.Key, []byte(write.Value))
	c.must(err)
	write.Revision = int64(rev)
	write.Ended = time.Now().UnixNano()
	c.writes = append(c.writes, write)
}

func (c *oldCluster) itemsOf(m *member, opts ...kv.ScanOption) map[string]kv.Item {
	c.t.Helper()
	items := map[string]kv.Item{}
	for item, err := range c.dial(m.Addr).Scan(c.t.Context(), kv.Prefix(""), opts...) {
		c.must(err)
		items[item.Key] = item
	}
	return items
}

// checkData stops the clients. Each member's own copy must have the backup's items, and the last
// acknowledged write of every other key.
func (c *oldCluster) checkData() {
	want := maps.Clone(c.restored)
	var newest kv.Revision
	for _, write := range c.checkLoads() {
		rev := kv.Revision(write.Revision)
		if write.Op != "get" && rev > want[write.Key].ModRevision {
			want[write.Key] = kv.Item{Value: []byte(write.Value), ModRevision: rev}
			newest = max(newest, rev)
		}
	}
	c.until(healthy, c.old, "check")
	for _, m := range c.members {
		got := c.itemsOf(m, kv.Local(), kv.AtLeast(newest))
		if len(got) != len(want) {
			c.t.Errorf("member %s has %d keys, want %d", m.ID, len(got), len(want))
		}
		for key, w := range want {
			if g := got[key]; g.ModRevision != w.ModRevision || !slices.Equal(g.Value, w.Value) {
				c.t.Errorf("member %s has %q = %q of revision %d, want %q of revision %d", m.ID, key, g.Value, g.ModRevision, w.Value, w.ModRevision)
			}
		}
		c.wantFormat(m, servedFormat)
		c.until("member "+m.ID+": passed", c.old, "scrub", m.ID)
	}
	c.token.expire()
}
