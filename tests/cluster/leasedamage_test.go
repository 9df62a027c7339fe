package cluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// damageLeases flips a bit wherever the end of one of the IDs appears in a member's tables.
func (c *Cluster) damageLeases(i int, leases []replkv.LeaseInfo) {
	c.t.Helper()
	synctest.Wait()
	fs := c.in.At(i).FS
	for _, name := range c.filesLike(i, tables) {
		f, err := fs.Open(name)
		if err != nil {
			c.t.Fatal(err)
		}
		data, err := io.ReadAll(f)
		err = errors.Join(err, f.Close())
		for _, l := range leases {
			end := binary.BigEndian.AppendUint64(nil, uint64(l.ID))[4:]
			for at := range data {
				if bytes.HasPrefix(data[at:], end) {
					err = errors.Join(err, cluster.Flip(fs, name, int64(8*at)))
				}
			}
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

// TestListOfLeasesOutlastsDamage meets damage in its second page, and must return each lease once.
func TestListOfLeasesOutlastsDamage(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		const keys = 2 * lease.MaxIDs
		c := seasoned(t, 3)
		w := kv.NewBulkWriter(t.Context(), c.DB(c.Leader()))
		for i := range keys {
			if err := w.Set(fmt.Sprint("login/", i), nil, replkv.TTL(time.Hour)); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		want, err := c.DB(c.Leader()).Leases(t.Context())
		if err != nil || len(want) != keys {
			t.Fatalf("%d leases, %v", len(want), err)
		}
		c.Quiesce()
		victim := (c.Leader() + 1) % 3
		c.flush(victim)
		c.Stop(victim)                                // so that its caches are empty
		c.damageLeases(victim, want[keys*3/4:][:256]) // compression hides most IDs
		c.Restart(victim)
		c.WaitReady()
		got, err := c.DB(victim).Leases(t.Context())
		if err != nil || !slices.EqualFunc(got, want, func(a, b replkv.LeaseInfo) bool { return a.ID == b.ID }) {
			t.Fatalf("%d of %d leases, %v", len(got), keys, err)
		}
		c.wantRepaired(victim)
	})
}
