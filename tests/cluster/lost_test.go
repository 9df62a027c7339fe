package cluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

// lose restarts a member without the values of some keys. Its index still lists them, and all
// checksums are valid.
func (c *Cluster) lose(i int, keys ...string) {
	c.t.Helper()
	items, err := c.DB(i).GetMany(c.t.Context(), keys...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.Stop(i)
	db, err := pebble.Open("data/state/db-000001", &pebble.Options{FS: c.in.At(i).FS, DisableWAL: true, ErrorIfNotExists: true, Logger: quiet{pebble.DefaultLogger}})
	if err != nil {
		c.t.Fatal(err)
	}
	for key, item := range items {
		err = errors.Join(err, db.Delete(append(binary.BigEndian.AppendUint64([]byte{0x20}, uint64(item.ModRevision)), key...), pebble.NoSync))
	}
	if err := errors.Join(err, db.Flush(), db.Close()); err != nil {
		c.t.Fatal(err)
	}
	c.Restart(i)
	c.WaitReady()
}

// lostKeys follows the recipe in docs/internals/old-releases.md.
func lostKeys(t *testing.T, db *replkv.DB) (lost []string) {
	t.Helper()
	for item, err := range db.Scan(t.Context(), replkv.All(), replkv.KeysOnly()) {
		if err == nil {
			_, err = db.Get(t.Context(), item.Key)
		}
		if item.Key != "" && errors.Is(err, replkv.ErrCorrupt) {
			lost = append(lost, item.Key)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	return lost
}

func wantLoss(t *testing.T, what string, err error, key string) {
	t.Helper()
	if !errors.Is(err, replkv.ErrCorrupt) || !strings.Contains(err.Error(), key) {
		t.Fatalf("%s: %v, want ErrCorrupt for %s", what, err, key)
	}
}

func TestLostValueIsRepaired(t *testing.T) {
	sweep.Heavy(t)
	for role, victim := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := seasoned(t, 3)
				c.lose(victim, coldKey(7), coldKey(40))
				c.Lead(0)
				wantLoss(t, "Scrub", c.DB(victim).Scrub(t.Context()), coldKey(7))
				c.wantRepaired(victim)
				c.Crash(victim)
				c.Restart(victim)
				c.wantIntact(victim)
			})
		})
	}
}

// TestAllMembersHaveLostValues checks that no member is replaced by another that lacks values, and
// that writing the keys again is enough.
func TestAllMembersHaveLostValues(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 3)
		for i := range 3 {
			c.lose(i, coldKey(10+i))
		}
		for i := range 3 {
			wantLoss(t, "Scrub", c.DB(i).Scrub(t.Context()), coldKey(10+i))
		}
		c.wait("a repair to fail", func() bool { return c.DB(0).Status().Repair.Err != nil })
		for i := range 3 {
			item, err := c.DB((i+1)%3).Get(t.Context(), coldKey(10+i))
			if err == nil {
				_, err = c.DB(i).Set(t.Context(), item.Key, item.Value)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		c.Quiesce()
		for i := range 3 {
			if err := c.DB(i).Scrub(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.wantIntact(0)
	})
}

func TestSingleStoreHasLostValues(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := seasoned(t, 1)
		ctx := t.Context()
		lost := []string{coldKey(7), coldKey(40)}
		c.lose(0, lost...)

		// A backup copies files, so it has the loss too. A scrub of the restored store finds that.
		var backup bytes.Buffer
		if _, err := c.DB(0).Backup(ctx, &backup); err != nil {
			t.Fatal(err)
		}
		if _, err := replkv.VerifyBackup(bytes.NewReader(backup.Bytes())); err != nil {
			t.Fatal(err)
		}
		cfg := hook.WithEdges(replkv.Config{Dir: "data"}, hook.Edges{FS: disk.NewMem()})
		if _, err := replkv.Restore(ctx, cfg, &backup); err != nil {
			t.Fatal(err)
		}
		restored, err := replkv.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer restored.Close()
		if err := restored.Ready(ctx); err != nil {
			t.Fatal(err)
		}
		wantLoss(t, "Scrub of the restored store", restored.Scrub(ctx), lost[0])

		for range 2 {
			db := c.DB(0)
			wantLoss(t, "Scrub", db.Scrub(ctx), lost[0])
			c.wait("the verdict", func() bool { return db.Status().Health.Cause == replkv.CauseDamage })
			_, err = db.Backup(ctx, io.Discard)
			wantLoss(t, "Backup", err, lost[0])
			for _, err = range db.Scan(ctx, replkv.All()) {
			}
			wantLoss(t, "Scan", err, lost[0])
			if got := lostKeys(t, db); !slices.Equal(got, lost) {
				t.Fatalf("lost are %q, want %q", got, lost)
			}
			if _, err := db.Set(ctx, "other", nil); err != nil {
				t.Fatal(err)
			}
			c.Stop(0)
			c.Restart(0)
			c.WaitReady()
		}

		db := c.DB(0)
		_, err = db.Delete(ctx, lost[0])
		for _, key := range lost {
			_, setErr := db.Set(ctx, key, cluster.ValueOf(key))
			err = errors.Join(err, setErr)
		}
		if err := errors.Join(err, db.Scrub(ctx)); err != nil {
			t.Fatal(err)
		}
		c.wantIntact(0)
		if err := c.in.CheckBackup(0); err != nil {
			t.Error(err)
		}
	})
}
