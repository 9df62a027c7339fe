package cluster_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

func archivedTo(b archive.Bucket) Option {
	return WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive.Bucket, cfg.HistoryAge = b, -1 })
}

func (c *Cluster) archived() archive.Status {
	c.t.Helper()
	s, err := c.in.AwaitArchive()
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

// writeRound sets keys concurrently, so that one log entry has several revisions. It returns the
// last one.
func (c *Cluster) writeRound(keys, valueBytes int) replkv.Revision {
	c.t.Helper()
	db := c.DB(c.Leader())
	var wg sync.WaitGroup
	for k := range keys {
		wg.Go(func() {
			if _, err := db.Set(c.t.Context(), fmt.Sprint("key", k), fmt.Appendf(make([]byte, valueBytes), "%v", time.Now())); err != nil {
				c.t.Error(err)
			}
		})
	}
	wg.Wait()
	return db.Status().Revision
}

// wantRestored checks that a restore has the items that the cluster had at a revision.
func (c *Cluster) wantRestored(from archive.Source, rev replkv.Revision) cluster.Restored {
	c.t.Helper()
	got, err := cluster.RestoreArchive(c.t.Context(), from)
	if err != nil || got.Revision != rev {
		c.t.Fatalf("restored revision %d with the error %v, want revision %d", got.Revision, err, rev)
	}
	var want []replkv.Item
	for item, err := range c.DB(c.Leader()).Scan(c.t.Context(), replkv.All(), replkv.AtRevision(rev)) {
		if err != nil {
			c.t.Fatal(err)
		}
		want = append(want, item)
	}
	if !reflect.DeepEqual(got.Items, want) {
		c.t.Fatalf("the %d items restored at revision %d differ from the %d of the cluster", len(got.Items), rev, len(want))
	}
	return got
}

func timelines(t testing.TB, b archive.Bucket, want int) []archive.Timeline {
	t.Helper()
	list, err := replkv.ListArchive(t.Context(), b)
	if err != nil || len(list) != want {
		t.Fatalf("the archive has %+v with the error %v, want %d timelines", list, err, want)
	}
	return list
}

// wantRefused checks that a restore fails with an error that contains all texts, and leaves nothing
// behind.
func wantRefused(t testing.TB, from archive.Source, want error, texts ...string) {
	t.Helper()
	fs := disk.NewMem()
	_, err := replkv.RestoreArchive(t.Context(), hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: fs}), from)
	if !errors.Is(err, want) || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
		t.Errorf("got %v, want %q with %q", err, want, texts)
	}
	if left, _ := fs.List("data"); slices.ContainsFunc(left, func(name string) bool { return name != "LOCK" }) {
		t.Errorf("the failed restore has left %q", left)
	}
}

func TestArchiveRestoresRevisionsAndTimes(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 3, archivedTo(b))
		first := c.archived()
		at := map[time.Time]replkv.Revision{}
		for round := range 4 {
			rev := c.writeRound(4, 10)
			time.Sleep(300 * time.Millisecond)
			at[time.Now()] = rev
			time.Sleep(900 * time.Millisecond)
			if leader := c.Leader(); round == 1 { // it has writes that are not in the archive
				c.Crash(leader)
				c.Restart(leader)
				c.WaitReady()
			}
		}
		final := c.writeRound(1, 10)
		c.archived()
		if spans := timelines(t, b, 1)[0].Spans; len(spans) != 1 || spans[0].To.Revision != final {
			t.Fatalf("the archive has %+v, want one span up to revision %d", spans, final)
		}
		for rev := first.Base.Revision; rev <= final; rev++ {
			c.wantRestored(archive.Source{Bucket: b, Revision: rev}, rev)
		}
		for when, rev := range at {
			if got := c.wantRestored(archive.Source{Bucket: b, Time: when}, rev); got.Time.After(when) {
				t.Errorf("the restore to %v has reached %v", when, got.Time)
			}
		}
		newest := c.wantRestored(archive.Source{Bucket: b}, final).Point.String()
		wantRefused(t, archive.Source{Bucket: b, Revision: final + 1}, archive.ErrNoPoint, newest)
		wantRefused(t, archive.Source{Bucket: b, Time: time.Now()}, archive.ErrNoPoint, newest)
		wantRefused(t, archive.Source{Bucket: b, Time: time.Now().Add(-time.Hour)}, archive.ErrNoPoint, "begins with", newest)
		wantRefused(t, archive.Source{Bucket: b, Time: time.Time{}.Add(1)}, archive.ErrNoPoint, "begins with")
		wantRefused(t, archive.Source{Bucket: b, Time: time.Now(), Revision: 1}, replkv.ErrInvalidArgument)
		wantRefused(t, archive.Source{Bucket: b, Timeline: "other"}, archive.ErrNoPoint, first.Timeline)
	})
}

func TestArchiveLosesLittleAndRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, patient(2*time.Second), archivedTo(b))
		c.archived()
		rev := c.writeRound(1, 10)
		time.Sleep(2500 * time.Millisecond)
		c.wantRestored(archive.Source{Bucket: b}, rev)

		puts := b.Puts()
		time.Sleep(3 * time.Minute)
		if s := c.DB(0).Status().Archive; b.Puts() != puts || s.Lag != 0 || s.Newest.Revision != rev {
			t.Errorf("an idle store has uploaded %d objects, and reports %+v", b.Puts()-puts, s)
		}

		id, err := c.DB(0).Grant(t.Context(), time.Hour) // changes no revision
		if err != nil {
			t.Fatal(err)
		}
		c.Stop(0) // uploads the rest
		if got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b}); err != nil || len(got.Leases) != 1 || got.Leases[0].ID != id {
			t.Errorf("restored the leases %v with the error %v, want %v", got.Leases, err, id)
		}
		c.Restart(0)
		c.archived()
		if timelines(t, b, 1); len(b.Names(".base")) > 2 { // the second is for the raised format
			t.Errorf("the restart has added a base: %q", b.Names(".base"))
		}
	})
}

// smallArchive starts a cluster that keeps only 64 KiB of log for the archive.
func smallArchive(t *testing.T, n int, a archive.Config) *Cluster {
	c := assemble(t, n, patient(2*time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
		cfg.Archive = a
		cfg.HistoryAge = -1
		cfg.SnapshotLogBytes = 4 << 10
		cfg.TrailingLogBytes = 1
	}))
	c.in.Edges = func(_ int, e *hook.Edges) { e.SmallPieces, e.TrailingLogs = true, 2 }
	if err := c.in.Start(); err != nil {
		t.Fatal(err)
	}
	c.archived()
	return c
}

// TestBaseDoesNotOvertakeChunks has a base become due while only the chunks fail. A new leader
// would go on from that base, and leave a gap before it.
func TestBaseDoesNotOvertakeChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := smallArchive(t, 3, archive.Config{Bucket: b, Retention: time.Minute})
		c.writeRound(1, 10)
		c.archived()
		b.SetFaults(func(verb, name string) membucket.Fault {
			if verb == "put" && strings.Contains(name, "/log/") {
				return membucket.Fail
			}
			return membucket.None
		})
		during := c.writeRound(1, 10)
		c.writeRound(1, 10)
		time.Sleep(40 * time.Second) // a base is due after half the retention
		c.Crash(c.Leader())
		b.SetFaults(nil)
		c.WaitReady()
		c.archived()
		c.wantRestored(archive.Source{Bucket: b, Revision: during}, during)
	})
}

// The writes that a new leader finds may be older than MaxLoss, because the election has taken
// time.
func TestNewLeaderIsHealthyOnlyWithItsPredecessorsWrites(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 3, archivedTo(b))
		c.writes(0, "early")
		c.archived()
		time.Sleep(time.Minute)
		b.SetFaults(func(string, string) membucket.Fault { return membucket.Hang })
		last, next := c.writeRound(1, 10), c.others(c.Leader())[0]
		c.Lead(next)
		for range 100 {
			time.Sleep(10 * time.Millisecond)
			if s := c.DB(next).Status(); s.Health.State == replkv.Healthy {
				t.Fatalf("the new leader is healthy with %+v, and the last write has revision %d", s.Archive, last)
			}
		}
		b.SetFaults(nil)
		time.Sleep(time.Minute)
		if s := c.DB(next).Status(); s.Health.State != replkv.Healthy || s.Archive.Newest.Revision < last {
			t.Errorf("the new leader reports %+v and %+v", s.Health, s.Archive)
		}
	})
}

func TestArchiveOutage(t *testing.T) {
	sweep.Heavy(t)
	for name, o := range map[string]struct {
		fault        membucket.Fault
		rounds, gaps int
	}{"fails": {membucket.Fail, 10, 0}, "hangs": {membucket.Hang, 10, 0}, "outlasts the log": {membucket.Fail, 40, 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &membucket.Bucket{}
				c := smallArchive(t, 3, archive.Config{Bucket: b})
				b.SetFaults(func(string, string) membucket.Fault { return o.fault })
				during := c.writeRound(1, 10)
				for range o.rounds {
					c.writeRound(1, 4000)
					time.Sleep(200 * time.Millisecond) // the limit is checked once a second
				}
				time.Sleep(35 * time.Second)
				leader := c.Leader()
				if s := c.DB(leader).Status(); s.Health.Cause != replkv.CauseArchive || s.Archive.Lag < 35*time.Second || s.Archive.Err == nil && o.gaps == 0 {
					t.Errorf("the leader reports %+v and %+v", s.Health, s.Archive)
				}
				c.Crash(leader) // so the followers must have kept the log
				b.SetFaults(nil)
				c.Restart(leader)
				c.WaitReady()
				final := c.writeRound(1, 10)
				s := c.archived()
				if spans := timelines(t, b, 1)[0].Spans; len(spans) != 1+o.gaps || s.Gaps < o.gaps || s.Err != nil {
					t.Fatalf("the archive has %+v, and the leader reports %+v; want %d gaps", spans, s, o.gaps)
				}
				c.wantRestored(archive.Source{Bucket: b}, final)
				if o.gaps == 0 {
					c.wantRestored(archive.Source{Bucket: b, Revision: during}, during)
				} else {
					wantRefused(t, archive.Source{Bucket: b, Revision: during}, archive.ErrNoPoint, "gap", "nearest earlier point")
				}
				for range 12 { // all members truncate their logs again
					c.writeRound(1, 4000)
					c.archived()
					time.Sleep(time.Second)
				}
				for i := range 3 {
					if bytes := c.DB(i).Status().LogBytes; bytes > 32<<10 {
						t.Errorf("member %d keeps %d bytes of log", i, bytes)
					}
				}
			})
		})
	}
}

func TestArchiveReadsBasesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		b.SetFaults(func(verb, name string) membucket.Fault {
			if verb == "put" && strings.HasSuffix(name, ".base") {
				return membucket.Garble
			}
			return membucket.None
		})
		c := NewCluster(t, 1, archivedTo(b))
		c.wait("the error", func() bool {
			err := c.DB(0).Status().Archive.Err
			return err != nil && strings.Contains(err.Error(), "differs from what was sent")
		})
		timelines(t, b, 0)
		b.SetFaults(nil)
		c.wantRestored(archive.Source{Bucket: b}, c.archived().Newest.Revision)
	})
}

func TestArchiveRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		const retention = time.Minute
		c := smallArchive(t, 1, archive.Config{Bucket: b, Retention: retention})
		at := map[time.Time]replkv.Revision{}
		for range 30 {
			rev := c.writeRound(1, 10)
			at[time.Now()] = rev
			time.Sleep(8 * time.Second)
		}
		if from := timelines(t, b, 1)[0].Spans[0].From; time.Since(from.Time) > 2*retention || len(b.Names(".chunk")) > 16 {
			t.Errorf("the archive begins %v ago, and has %d chunks", time.Since(from.Time), len(b.Names(".chunk")))
		}
		for when, rev := range at {
			if time.Since(when) <= retention+8*time.Second {
				c.wantRestored(archive.Source{Bucket: b, Time: when}, rev)
			}
		}
	})
}

func TestArchiveTakesBases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := smallArchive(t, 1, archive.Config{Bucket: b})
		var rev replkv.Revision
		for range 20 {
			rev = c.writeRound(1, 4000)
			c.archived()
		}
		if base := c.archived().Base; base.Revision < rev-10 {
			t.Errorf("the newest base has revision %d, so a restore replays too much up to %d", base.Revision, rev)
		}
	})
}
