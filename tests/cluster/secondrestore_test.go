package cluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// revision returns the revision that member i reads.
func (c *Cluster) revision(i int) replkv.Revision {
	c.t.Helper()
	rev, err := c.DB(i).Revision(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return rev
}

// TestBackupIsRestoredAgain restores two backups of one cluster, one after the other. The old
// cluster has once had a clock that was far ahead.
func TestBackupIsRestoredAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		year := 365 * 24 * time.Hour
		ahead := make(chan time.Duration, 1)
		old := NewCluster(t, 1, func(c *Cluster) {
			c.edges = func(_ int, e *hook.Edges) {
				e.Now = func() time.Time {
					select {
					case d := <-ahead:
						return time.Now().Add(d)
					default:
						return time.Now()
					}
				}
			}
		})
		ahead <- year
		old.writes(0, "with a wrong clock")
		old.writes(0, "k")
		older, _ := old.backup(0)
		time.Sleep(10 * time.Second)
		old.writes(0, "later")
		newer, _ := old.backup(0)
		issued := old.revision(0)
		for _, backup := range [][]byte{older, older, newer} {
			c := restored(t, 3, backup)
			for i := range 3 {
				c.Restart(i)
			}
			if first := c.revision(2); first <= issued {
				t.Fatalf("the cluster begins at revision %d, but %d has been issued", first, issued)
			}
			if _, err := c.DB(1).Get(t.Context(), "k", replkv.AtRevision(issued)); !errors.Is(err, replkv.ErrCompacted) {
				t.Errorf("a read at a revision of another cluster: %v", err)
			}
			c.sets(0, "k", 20, 1)
			issued = c.revision(0)
		}
	})
}

// TestArchiveIsRestoredAgain restores an early point after a later one, with a clock that stands
// still.
func TestArchiveIsRestoredAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, archivedTo(b))
		c.writes(0, "k")
		early := archive.Source{Bucket: b, Timeline: c.archived().Timeline, Revision: c.revision(0)}
		for _, from := range []archive.Source{{Bucket: b}, {Bucket: b}, early} {
			issued := c.revision(0)
			c.Stop(0)
			c = assemble(t, 1, archivedTo(b), func(c *Cluster) {
				c.edges = func(_ int, e *hook.Edges) { e.Now = func() time.Time { return time.Unix(1, 0) } }
			})
			if err := c.in.RestoreArchive(0, from); err != nil {
				t.Fatal(err)
			}
			c.Restart(0)
			if first := c.revision(0); first <= issued {
				t.Fatalf("the cluster begins at revision %d, but %d has been issued", first, issued)
			}
			c.writes(0, "k")
			c.archived()
		}
	})
}
