package cluster_test

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// within waits up to a minute, which is how soon the archive's faults must show, for a verdict of
// member i.
func (c *Cluster) within(i int, state replkv.HealthState, text string) replkv.Health {
	c.t.Helper()
	for range 60 {
		if h := c.DB(i).Status().Health; h.State == state && strings.Contains(h.Reason, text) {
			return h
		}
		time.Sleep(time.Second)
	}
	c.t.Fatalf("member %d is %v, want %v with %q", i, c.DB(i).Status().Health, state, text)
	return replkv.Health{}
}

// slow keeps long waits in virtual time cheap.
var slow = patient(2 * time.Second)

func retire(t *testing.T, b archive.Bucket, timeline string) {
	t.Helper()
	if err := replkv.RetireTimelines(t.Context(), b, timeline); err != nil {
		t.Fatal(err)
	}
}

func TestDiskThatWasSetBackBranches(t *testing.T) {
	for name, rounds := range map[string]int{"its log is shorter": 0, "its log differs": 10} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &membucket.Bucket{}
				c := NewCluster(t, 1, slow, archivedTo(b))
				first := c.archived().Timeline
				c.Stop(0)
				old := disk.CrashHard(c.in.At(0).FS)
				c.Restart(0)
				var lost replkv.Revision
				for range 5 {
					lost = c.writeRound(1, 10)
				}
				c.Stop(0)
				before := b.Clone()
				c.in.At(0).FS = old
				b.SetFaults(func(string, string) membucket.Fault { return membucket.Fail })
				c.Restart(0)
				for range rounds {
					c.writeRound(2, 10)
				}
				b.SetFaults(nil)
				if h := c.within(0, replkv.Degraded, "a copy of its disks has written "+first); !strings.HasSuffix(h.Advice, "retire ARCHIVE "+first) {
					t.Errorf("the advice is %q", h.Advice)
				}
				rev, branch := c.writeRound(2, 10), c.archived().Timeline
				for _, name := range append(b.Names(""), before.Names("")...) {
					if strings.HasPrefix(name, first) && !bytes.Equal(b.Read(name), before.Read(name)) {
						t.Errorf("%s has changed", name)
					}
				}
				wantRefused(t, archive.Source{Bucket: b}, archive.ErrFork, first, branch)
				if got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b, Timeline: first}); err != nil || got.Revision != lost || len(got.Items) != 1 {
					t.Errorf("the lost writes: %+v, %v", got, err)
				}
				retire(t, b, first)
				c.within(0, replkv.Healthy, "")
				c.wantRestored(archive.Source{Bucket: b}, rev)
			})
		})
	}
}

// TestRivals starts a second writer beside production, and retires it.
func TestRivals(t *testing.T) {
	for name, fill := range map[string]func(t *testing.T, b archive.Bucket, production, rival *Cluster){
		"a clone": func(_ *testing.T, _ archive.Bucket, production, rival *Cluster) {
			rival.in.At(0).FS = disk.CrashHard(production.in.At(0).FS)
		},
		"a drill": func(t *testing.T, b archive.Bucket, _, rival *Cluster) {
			if err := rival.in.RestoreArchive(0, archive.Source{Bucket: b}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := &membucket.Bucket{}
				production := NewCluster(t, 1, slow, archivedTo(b))
				rival := assemble(t, 1, slow, WithConfig(func(_ int, cfg *replkv.Config) {
					cfg.Archive, cfg.HistoryAge = archive.Config{Bucket: b, Retention: time.Minute}, -1
				}))
				production.archived()
				early := production.writeRound(1, 10)
				production.archived()
				fill(t, b, production, rival)
				rival.Restart(0)
				for range 12 {
					production.writeRound(2, 10)
					rival.writeRound(3, 20)
					time.Sleep(15 * time.Second)
				}
				var kept, given archive.Status
				for c, s := range map[*Cluster]*archive.Status{production: &kept, rival: &given} {
					if *s = c.archived(); c.DB(0).Status().Health.Cause != replkv.CauseArchive || !errors.Is(s.Err, archive.ErrFork) {
						t.Errorf("beside a rival: %v, %+v", c.DB(0).Status().Health, s)
					}
					c.wantRestored(archive.Source{Bucket: b, Timeline: s.Timeline}, s.Newest.Revision)
				}
				wantRefused(t, archive.Source{Bucket: b}, archive.ErrFork, kept.Timeline, given.Timeline)
				production.wantRestored(archive.Source{Bucket: b, Timeline: kept.Timeline, Revision: early}, early)

				retire(t, b, given.Timeline)
				production.within(0, replkv.Healthy, "")
				rival.within(0, replkv.Degraded, "has been retired")
				time.Sleep(5 * time.Second)
				puts := b.Puts()
				rival.writeRound(1, 10)
				if time.Sleep(10 * time.Second); b.Puts() != puts {
					t.Error("a retired timeline is still written")
				}
				production.wantRestored(archive.Source{Bucket: b}, kept.Newest.Revision)
				if err := replkv.RetireTimelines(t.Context(), b, kept.Timeline); !errors.Is(err, replkv.ErrInvalidArgument) {
					t.Errorf("retiring the last branch: %v", err)
				}
				if err := replkv.ReinstateTimelines(t.Context(), b, given.Timeline); err != nil {
					t.Fatal(err)
				}
				production.within(0, replkv.Degraded, given.Timeline)
				rival.archived()
			})
		})
	}
}

func TestFollowerWithAnotherArchive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		shared := &membucket.Bucket{}
		buckets := []archive.Bucket{shared, shared, &membucket.Bucket{}}
		c := NewCluster(t, 3, slow, WithConfig(func(i int, cfg *replkv.Config) { cfg.Archive.Bucket, cfg.AvoidLeading = buckets[i], i == 2 }))
		c.Lead(0)
		c.writeRound(1, 10)
		c.within(2, replkv.Degraded, "the archive that this member sees lacks")
		c.within(1, replkv.Healthy, "")
		buckets[2] = shared
		c.Stop(2)
		c.Restart(2)
		c.writeRound(1, 10)
		time.Sleep(time.Minute)
		c.within(2, replkv.Healthy, "")
	})
}

func TestLagComesFromListingsAndSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, slow, archivedTo(b))
		shown := c.archived().Newest.Revision
		b.SetFaults(func(verb, _ string) membucket.Fault { return map[string]membucket.Fault{"put": membucket.Vanish}[verb] })
		rev := c.writeRound(1, 10)
		c.within(0, replkv.Degraded, "the archive lacks")
		c.Crash(0)
		c.Restart(0)
		c.WaitReady()
		time.Sleep(time.Second)
		if s := c.DB(0).Status(); s.Health.Cause != replkv.CauseArchive || s.Archive.Newest.Revision != shown {
			t.Errorf("after a restart: %v, %+v", s.Health, s.Archive)
		}
		b.SetFaults(nil)
		c.within(0, replkv.Healthy, "")
		c.wantRestored(archive.Source{Bucket: b}, rev)
	})
}

// TestRestartGivesNoGraceForOldWrites stops a store before it has recorded its lag, and starts it
// much later, while the bucket still fails.
func TestRestartGivesNoGraceForOldWrites(t *testing.T) {
	for _, failing := range []string{"put", "list"} {
		synctest.Test(t, func(t *testing.T) {
			b := &membucket.Bucket{}
			c := NewCluster(t, 1, slow, archivedTo(b))
			c.archived()
			b.SetFaults(func(verb, _ string) membucket.Fault { return map[string]membucket.Fault{failing: membucket.Fail}[verb] })
			rev := c.writeRound(1, 10)
			c.Crash(0)
			time.Sleep(time.Hour)
			c.Restart(0)
			c.WaitReady()
			c.staysUnhealthy(0, 20*time.Second)
			b.SetFaults(nil)
			c.within(0, replkv.Healthy, "")
			c.wantRestored(archive.Source{Bucket: b}, rev)
		})
	}
}

func (c *Cluster) staysUnhealthy(i int, d time.Duration) {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(100 * time.Millisecond) {
		if s := c.DB(i).Status(); s.Health.State == replkv.Healthy {
			c.t.Fatalf("member %d is healthy after %v: %+v", i, time.Since(began), s.Archive)
		}
	}
}

// TestNewLeaderGivesNoGraceForMissedWrites has a leader that has received an old write only just now.
func TestNewLeaderGivesNoGraceForMissedWrites(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 3, patient(time.Second), archivedTo(b))
		c.Lead(0)
		c.archived()
		c.Crash(2)
		b.SetFaults(func(verb, _ string) membucket.Fault { return map[string]membucket.Fault{"put": membucket.Fail}[verb] })
		rev := c.writeRound(1, 10)
		time.Sleep(2 * time.Minute)
		c.Restart(2)
		c.wait("the write", func() bool { return c.DB(2).Status().Revision >= rev })
		c.within(0, replkv.Degraded, "the archive lacks")
		c.Lead(2)
		c.staysUnhealthy(2, 20*time.Second)
		b.SetFaults(nil)
		c.within(2, replkv.Healthy, "")
	})
}

// blind encrypts for a key that it does not have.
type blind struct{ shifted }

func (blind) Decrypt(r io.Reader) (io.Reader, error) { return shifted(0).Decrypt(r) }

func TestMemberProvesThatItCanRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := archive.Config{Bucket: &membucket.Bucket{}, Cipher: blind{1}, RestoreEmpty: true}
		c := NewCluster(t, 1, slow, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive = a }))
		c.within(0, replkv.Degraded, "could not restore itself")
		a.Cipher = shifted(1)
		c.Stop(0)
		c.Restart(0)
		time.Sleep(20 * time.Second)
		c.within(0, replkv.Healthy, "")
	})
}

func TestArchiveIsCompressed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const zeros = 100 << 10
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, archivedTo(b))
		c.archived()
		rev := c.writeRound(1, zeros)
		c.archived()
		if size := timelines(t, b, 1)[0].Bytes; size > zeros/4 {
			t.Errorf("the archive has %d bytes", size)
		}
		c.wantRestored(archive.Source{Bucket: b}, rev)
		base := b.Read(slices.Max(b.Names(".base")))
		_, err := replkv.VerifyBackup(bytes.NewReader(base))
		if _, err2 := replkv.Restore(t.Context(), cluster.InMemory(), bytes.NewReader(base)); err != nil || err2 != nil {
			t.Errorf("a base is no backup: %v, %v", err, err2)
		}
	})
}

func TestLostClaimsDoNotFork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, slow, archivedTo(b))
		c.archived()
		for _, restarts := range []bool{false, true} {
			for _, name := range b.Names(".json") {
				b.Write(name, nil)
			}
			if restarts {
				c.Crash(0)
				c.Restart(0)
			}
			rev := c.writeRound(1, 10)
			if time.Sleep(40 * time.Second); len(b.Names(".json")) != 1 {
				t.Errorf("the claims are %q", b.Names(".json"))
			}
			c.wantRestored(archive.Source{Bucket: b}, rev)
		}
	})
}

// TestRequestsPerHour checks the requests behind the costs in docs/backup.md.
func TestRequestsPerHour(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const share = 30 // of an hour
		b := &membucket.Bucket{}
		c := NewCluster(t, 3, patient(5*time.Second), archivedTo(b))
		c.archived()
		c.writeRound(1, 10) // makes the followers read every claim of the start, which they do only once
		for _, most := range []struct{ put, list int }{{0, 720}, {1800, 4000}} {
			time.Sleep(30 * time.Second)
			synctest.Wait() // a listing at this instant belongs to the time before
			calls := map[string]int{}
			b.SetFaults(func(verb, _ string) membucket.Fault { calls[verb] += share; return membucket.None })
			for range time.Hour / share / time.Second {
				if time.Sleep(time.Second); most.put > 0 {
					c.writeRound(1, 10)
				}
			}
			if b.SetFaults(nil); calls["put"] > most.put || calls["list"] > most.list || calls["get"]+calls["delete"] > 0 {
				t.Errorf("%v, want at most %+v", calls, most)
			}
		}
	})
}

func TestLateListingHidesNoTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 3, archivedTo(b))
		c.wait("the first base", func() bool { return len(b.Names(".sha256")) > 0 })
		b.SetFaults(func(string, string) membucket.Fault { return membucket.Stale })
		c.Lead((c.Leader() + 1) % 3)
		rev := c.writeRound(1, 10)
		time.Sleep(15 * time.Second)
		c.wantRestored(archive.Source{Bucket: b}, rev)
	})
}

func TestEmptiedObjectsAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, slow, archivedTo(b))
		c.archived()
		for i, suffix := range []string{".chunk", ".base"} {
			rev := c.writeRound(1, 10)
			c.archived()
			if b.Write(slices.Max(b.Names(suffix)), []byte{}); len(timelines(t, b, 1)[0].Problems) == 0 {
				t.Errorf("an empty %s is no problem", suffix)
			}
			time.Sleep(20 * time.Second)
			if c.wantRestored(archive.Source{Bucket: b}, rev); c.archived().Gaps != i+1 {
				t.Errorf("after an empty %s: %+v", suffix, c.archived())
			}
		}
	})
}
