package compat

import (
	"testing"

	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// TestJoinAfterConversion checks that a new member gets the state, and not the entries of format 0.
func TestJoinAfterConversion(t *testing.T) {
	sweep.Heavy(t)
	for _, kind := range []string{"cluster", "unflushed"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			d := load(t, 0, kind)
			c := d.cluster(t)
			start(t, c, 0, 1, 2)
			c.Members[c.Add()].Out = true // the cluster of one fixture has removed this ID
			i := c.Add()
			start(t, c, i)
			d.compareCurrent(t, c.DB(i))
			wantFormat(t, c.DB(i), 0)
			if hook.Inspect(c.DB(i)).Installed() == 0 {
				t.Error("the new member has not received a snapshot")
			}
			check(t, c.CheckEqual())
		})
	}
}

// TestStateLeavesTheFirstEntry checks that a converted state does not end at index 1, where a
// initial member that starts late could continue from its own first entry.
func TestStateLeavesTheFirstEntry(t *testing.T) {
	mem := disk.NewMem()
	load(t, 0, "unflushed").unpack(t, "m0", mem, "data")
	d, err := openDir(mem, "m0", "m0:1")
	check(t, err)
	defer d.Close()
	if first, err := d.Log.FirstIndex(); d.State.State().Index != 2 || first != 2 || err != nil {
		t.Errorf("the state ends at index %d, and the log begins at %d (%v); want 2 for both", d.State.State().Index, first, err)
	}
}

// TestMemberThatHasNotJoined checks that an empty directory of format 0 can join a cluster of any
// format.
func TestMemberThatHasNotJoined(t *testing.T) {
	sweep.Heavy(t)
	empty := load(t, 0, "unflushed")
	eachFixture(t, func(t *testing.T, d *data, format int, _ string) {
		c := d.cluster(t)
		start(t, c, 0, 1, 2)
		i := c.Add()
		empty.unpack(t, "m3", c.Members[i].FS, "data")
		start(t, c, i)
		d.compareCurrent(t, c.DB(i))
		wantFormat(t, c.DB(i), format)
		check(t, c.CheckEqual())
	}, "unflushed")
}

// TestLateConversion converts a member after the others have moved on. It has missed entries of
// format 0, among them the removal of a member.
func TestLateConversion(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	d := load(t, 0, "cluster")
	c := d.cluster(t)
	start(t, c, 0, 1)
	goOn(t, c.DB(0))
	start(t, c, 2)
	check(t, c.CheckEqual())
	if n := hook.Inspect(c.DB(2)).Installed(); n > 0 {
		t.Errorf("the member has received %d snapshots instead of the log", n)
	}
	for i, m := range c.Members {
		check(t, c.Stop(i))
		s, err := store.Open("data/state", store.Options{FS: m.FS})
		check(t, err)
		if removed, err := s.Removed("m3"); removed || err != nil {
			t.Errorf("member %d remembers a removal of format 0: %v, %v", i, removed, err)
		}
		check(t, s.Close())
	}
}
