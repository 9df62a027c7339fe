package cluster_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// The predecessor's writes may need several chunks. The first one says nothing about the others.
func TestNewLeaderIsHealthyOnlyWithItsWholeBacklog(t *testing.T) {
	sweep.Heavy(t)
	for name, rounds := range map[string]int{"control: one chunk": 1, "several chunks": 12} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &membucket.Bucket{}
				c := NewCluster(t, 3, archivedTo(b))
				c.writes(0, "early")
				c.archived()
				time.Sleep(time.Minute)
				b.SetFaults(func(string, string) membucket.Fault { return membucket.Hang })
				var last replkv.Revision
				for range rounds {
					last = c.writeRound(1, 512<<10)
				}
				time.Sleep(8 * time.Second) // more than MaxLoss
				var puts atomic.Int32
				b.SetFaults(func(verb, name string) (f membucket.Fault) {
					if strings.EqualFold(verb, "put") && strings.Contains(name, "chunk") && puts.Add(1) > 1 {
						return membucket.Hang
					}
					return f
				})
				next := c.others(c.Leader())[0]
				c.Lead(next)
				for range 300 {
					time.Sleep(10 * time.Millisecond)
					if s := c.DB(next).Status(); s.Health.State == replkv.Healthy && s.Archive.Newest.Revision < last {
						t.Errorf("the new leader is healthy with %+v, and the last write has revision %d", s.Archive, last)
						break
					}
				}
				b.SetFaults(nil)
			})
		})
	}
}

// A new leader uploads a chunk even if the archive has every write. If the first listing is late,
// it looks again only after 2/5 of MaxLoss.
func TestNewLeaderOfAnArchivedClusterIsHealthySoon(t *testing.T) {
	sweep.Heavy(t)
	for name, fault := range map[string]membucket.Fault{"control": membucket.None, "late listings": membucket.Stale} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &membucket.Bucket{}
				c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive.Bucket, cfg.Archive.MaxLoss = b, 5*time.Minute }))
				c.writes(0, "early")
				time.Sleep(5 * time.Minute)
				b.SetFaults(func(verb, _ string) membucket.Fault {
					if verb == "list" {
						return fault
					}
					return membucket.None
				})
				next := c.others(c.Leader())[0]
				c.Lead(next)
				time.Sleep(time.Minute)
				if s := c.DB(next).Status(); s.Health.State != replkv.Healthy {
					t.Errorf("after a minute at revision %d: %v, with %+v", s.Revision, s.Health, s.Archive)
				}
			})
		})
	}
}
