package cluster_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

func restoreInto(t *testing.T, cfg replkv.Config, from archive.Source) {
	t.Helper()
	if _, err := replkv.RestoreArchive(t.Context(), cfg, from); err != nil {
		t.Fatal(err)
	}
}

func TestDowntimeCountsOnlyAfterAnAutomaticRestore(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*testing.T, *replkv.Config)
		counts  bool
	}{
		"automatic": {func(*testing.T, *replkv.Config) {}, true},
		"by hand": {func(t *testing.T, cfg *replkv.Config) {
			restoreInto(t, *cfg, archive.Source{Bucket: cfg.Archive.Bucket})
		}, false},
		"a chosen timeline": {func(t *testing.T, cfg *replkv.Config) {
			cfg.Archive.Timeline = timelines(t, cfg.Archive.Bucket, 1)[0].Name
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := new(membucket.Bucket)
				db := openSingle(t, withoutDisk(b))
				setFor(t, db, "token", 15*time.Minute)
				hold(t, db, "lock", time.Minute)
				db.Close()
				time.Sleep(7 * 24 * time.Hour)
				cfg := withoutDisk(b)
				c.prepare(t, &cfg)
				db = openSingle(t, cfg)
				if token, lock := exists(t, db, "token"), exists(t, db, "lock"); token == c.counts || !lock {
					t.Errorf("the token exists: %v, and the lock: %v; want %v and true", token, lock, !c.counts)
				}
			})
		})
	}
}

// TestAutoRestoreRaisesTheRevisionWithManyLeases needs several entries to count the downtime.
func TestAutoRestoreRaisesTheRevisionWithManyLeases(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		b := new(membucket.Bucket)
		db := openSingle(t, withoutDisk(b))
		var grants sync.WaitGroup
		for range 1100 {
			grants.Go(func() { db.Grant(t.Context(), time.Hour) })
		}
		grants.Wait()
		setFor(t, db, "token", 15*time.Minute)
		time.Sleep(time.Second)
		db.Close()
		var before replkv.Revision
		for range 2 { // a later restore of the same data must begin above an earlier one
			time.Sleep(24 * time.Hour)
			db := openSingle(t, withoutDisk(b.Clone()))
			token := exists(t, db, "token")
			leases, err := db.Leases(t.Context())
			if rev := db.Status().Revision; rev < before+1e9 || token || len(leases) != 1100 || err != nil {
				t.Errorf("revision %d follows %d, with the token: %v, and %d of 1100 leases: %v", rev, before, token, len(leases), err)
			}
			before = db.Status().Revision
			db.Close()
		}
	})
}

func TestDowntimeCountsAfterAClusterHasRestoredItself(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		b := new(membucket.Bucket)
		c := NewCluster(t, 3, patient(time.Second), WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
		}))
		setFor(t, c.DB(0), "token", 25*time.Second) // the restore waits for 30 s
		setFor(t, c.DB(0), "login", time.Hour)
		c.archived()
		c.loseDisks(0, 1, 2)
		c.within(2, replkv.Healthy, "")
		if token, login := exists(t, c.DB(2), "token"), exists(t, c.DB(2), "login"); token || !login {
			t.Errorf("the token exists: %v, and the login: %v; want only the login", token, login)
		}
	})
}

func TestRecoveredStoreIsNotHealthyBesideItsOldBranch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &farBucket{delay: 30 * time.Millisecond}
		archived := func() replkv.Config {
			cfg := cluster.InMemory()
			cfg.Archive.Bucket = b
			return cfg
		}
		db := openSingle(t, archived())
		time.Sleep(10 * time.Second)
		setFor(t, db, "good", time.Hour)
		good := db.Status().Revision
		setFor(t, db, "bad", time.Hour)
		old := db.Status().Archive.Timeline
		db.Close()
		cfg := archived()
		restoreInto(t, cfg, archive.Source{Bucket: b, Revision: good})
		for start := range 2 {
			db.Close()
			b.SetFaults(failsBriefly(time.Millisecond))
			db = openSingle(t, cfg)
			for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(10 * time.Millisecond) {
				if db.Status().Health.State == replkv.Healthy {
					t.Fatalf("start %d is healthy after %v, although the archive has two branches", start, time.Since(began))
				}
			}
		}
		if err := replkv.RetireTimelines(t.Context(), b, old); err != nil {
			t.Fatal(err)
		}
		if cluster.Poll(time.Minute, func() bool { return db.Status().Health.State == replkv.Healthy }) != nil {
			t.Errorf("with one branch, the store is %v", db.Status().Health)
		}
	})
}
