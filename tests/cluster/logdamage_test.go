package cluster_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// put sets a key to a value that flipInLog can find.
func (c *Cluster) put(i int, key string) {
	c.t.Helper()
	if _, err := c.DB(i).Set(c.t.Context(), key, marked(key)); err != nil {
		c.t.Fatal(err)
	}
}

func marked(key string) []byte { return []byte("<value of " + key + ">") }

func (c *Cluster) wantPut(i int, key string) {
	c.t.Helper()
	if item, err := c.DB(i).Get(c.t.Context(), key); err != nil || !bytes.Equal(item.Value, marked(key)) {
		c.t.Errorf("member %d has %s = %q, %v", i, key, item.Value, err)
	}
}

// flipInLog damages the log entry that put has written for key, or the head of its frame.
func (c *Cluster) flipInLog(i int, key string, head bool) {
	c.t.Helper()
	synctest.Wait()
	fs := c.in.At(i).FS
	for _, name := range c.filesLike(i, logs) {
		b, _ := disk.ReadFile(fs, name, 1<<30)
		at := bytes.Index(b, marked(key))
		if at < 0 {
			continue
		}
		if head {
			_, salt, _ := strings.Cut(strings.TrimSuffix(path.Base(name), ".log"), "-")
			mark, _ := hex.DecodeString(salt)
			at = bytes.LastIndex(b[:at], mark)
		}
		if err := cluster.Flip(fs, name, int64(at)*8); err != nil {
			c.t.Fatal(err)
		}
		return
	}
	c.t.Fatalf("the log of member %d does not contain %s", i, key)
}

// crashAheadOfState crashes a member whose log has the keys "intact", "hidden" and "last", which
// its state lacks.
func (c *Cluster) crashAheadOfState(i int) {
	c.t.Helper()
	c.Quiesce()
	hook.Inspect(c.DB(i)).Snapshot() // it flushes, and the next one is not due for three small entries
	c.Quiesce()
	durable := c.DB(i).Status().AppliedIndex
	for _, key := range []string{"intact", "hidden", "last"} {
		before := c.DB(i).Status().LastLogIndex
		c.put(i, key)
		c.wait("a frame with "+key, func() bool { synctest.Wait(); return c.DB(i).Status().LastLogIndex > before })
	}
	c.Crash(i)
	if info := inspect(c.t, disk.CrashHard(c.in.At(i).FS), "data"); info.Applied != durable || info.LastIndex != durable+3 {
		c.t.Fatalf("the state was flushed at entry %d, and three entries followed, but the crash has left %+v", durable, info)
	}
}

// TestLeaderSendsNoPlaceholder damages the entry at which the leader's state was opened. A follower
// needs that entry.
func TestLeaderSendsNoPlaceholder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3)
		c.Lead(0)
		c.Stop(2)
		c.put(0, "before")
		c.put(1, "base")
		c.flush(1)
		c.sets(0, "later", 30, 1000)
		c.Quiesce()
		c.Crash(1)
		c.Restart(1)
		c.Lead(1)
		c.flipInLog(1, "base", false)
		c.Restart(2)
		if item, err := c.DB(2).Get(t.Context(), "base"); err != nil || !bytes.Equal(item.Value, marked("base")) {
			t.Fatalf("the follower lacks an acknowledged write: %q, %v", item.Value, err)
		}
	})
}

// TestAppliedLogDamageKeepsVote damages entries that the state contains. The member must still make
// up the quorum.
func TestAppliedLogDamageKeepsVote(t *testing.T) {
	sweep.Heavy(t)
	for _, key := range []string{"old", "newest"} {
		for _, head := range []bool{true, false} {
			for _, crash := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s,head=%v,crash=%v", key, head, crash), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						c := NewCluster(t, 3)
						c.Lead(0)
						c.Crash(2)
						c.put(1, "old")
						c.sets(1, "more", 10, 100)
						c.put(1, "newest")
						c.wantPut(1, "newest")
						term := c.DB(1).Status().Term
						if crash {
							c.crashAheadOfState(1)
						} else {
							c.Stop(1)
						}
						c.flipInLog(1, key, head)
						if info := inspect(t, c.in.At(1).FS, "data"); info.Lost != "" || info.Damage != "" {
							t.Errorf("Inspect: %+v", info)
						}
						c.Restart(1)
						if s := c.DB(1).Status(); !s.MayVote || s.Term < term {
							t.Fatalf("term %d, was %d; may vote: %v", s.Term, term, s.MayVote)
						}
						c.put(0, "after")
						c.wantPut(1, key)
						c.Restart(2)
					})
				})
			}
		}
	}
}

// TestRecoverFromLogSetAside checks that Inspect and Recover use the entries before the damage, and
// mention the rest.
func TestRecoverFromLogSetAside(t *testing.T) {
	sweep.Heavy(t)
	for _, head := range []bool{true, false} {
		t.Run(fmt.Sprint("head=", head), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := NewCluster(t, 3)
				c.Lead(0)
				c.put(1, "old")
				c.crashAheadOfState(1)
				c.flipInLog(1, "old", true)
				c.flipInLog(1, "hidden", head)
				c.Stop(2)
				c.Crash(0)
				c.Restart(1)
				if c.DB(1).Status().MayVote {
					t.Error("the member may vote without an acknowledged entry")
				}
				c.Crash(1)
				fs := disk.CrashHard(c.in.At(1).FS)
				if info := inspect(t, fs, "data"); info.LastIndex != info.Applied+1 || !strings.Contains(info.Lost, "newer ones may exist in data/damaged-log-") {
					t.Errorf("Inspect: %+v", info)
				}
				r := recovered(t, fs)
				r.Restart(0)
				r.wantPut(0, "old")
				r.wantPut(0, "intact")
				if _, err := r.DB(0).Get(t.Context(), "last"); err == nil {
					t.Error("an entry after the damaged one was applied")
				}
			})
		})
	}
}
