package cluster_test

import (
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func TestQuietTimeBeforeSelfRestore(t *testing.T) {
	sweep.Heavy(t)
	diskless(t, true, func(t *testing.T, c *Cluster, b *membucket.Bucket) {
		want := c.DB(0).Status().Revision
		time.Sleep(20 * time.Second)
		quiet := time.Now()
		c.loseDisks(0, 1, 2)
		c.within(2, replkv.Healthy, "")
		c.writes(0, "later")
		c.archived()
		if got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b, Time: quiet}); err != nil || got.Revision != want {
			t.Errorf("got revision %d and %v, want %d", got.Revision, err, want)
		}
	})
}
