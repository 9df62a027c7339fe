package datadir

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keptInTheEnd returns the kept states once the replaced engines have ended, which may be after
// Close.
func keptInTheEnd(d *Dir) ([]string, error) {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if prepared, err := d.cfg.named(keepingPrefix); err != nil {
			return nil, err
		} else if len(prepared) == 0 {
			return d.Kept()
		}
	}
	return nil, errors.New("a replaced engine has not ended")
}

// replaceFrom replaces the state with a copy that counts as that of member source.
func replaceFrom(t *testing.T, d *Dir, source string) {
	t.Helper()
	c, err := d.Checkpoint()
	must(t, err)
	replaceWith(t, d, c, source, "a", "b")
}

// replaceWith replaces the state with a checkpoint that counts as having these voters.
func replaceWith(t *testing.T, d *Dir, c *store.Checkpoint, source string, voters ...raft.ServerID) {
	t.Helper()
	stream := c.Reader(d.Identity.Cluster())
	fresh, err := d.Receive(stream)
	must(t, errors.Join(err, stream.Close(), c.Close()))
	var table raft.Configuration
	for _, id := range voters {
		table.Servers = append(table.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id + ":1")})
	}
	must(t, d.Replace(source, raft.EncodeConfiguration(table), func() error { return d.State.Replace(fresh) }))
	must(t, d.Discard(fresh))
}

// TestDisputedStateIsKeptOnce checks that a disputed state is kept although its sources name a
// member that it was never copied from, and that the copy which replaces it is not kept as well.
func TestDisputedStateIsKeptOnce(t *testing.T) {
	// Each function returns the disk to start from, or nil if the member keeps running.
	for name, before := range map[string]func(*testing.T, *Dir, *disk.Mem) disk.FS{
		"nothing": func(*testing.T, *Dir, *disk.Mem) disk.FS { return nil },
		"a failed attempt": func(t *testing.T, d *Dir, _ *disk.Mem) disk.FS {
			if d.Replace("b", nil, func() error { return errors.New("no space") }) == nil {
				t.Fatal("Replace has ignored the error")
			}
			return nil
		},
		"a crash before the swap": func(t *testing.T, d *Dir, mem *disk.Mem) (left disk.FS) {
			must(t, d.Replace("b", nil, func() error { left = disk.CrashHard(mem); return nil }))
			return left
		},
		"an unreadable record": func(t *testing.T, d *Dir, mem *disk.Mem) disk.FS {
			must(t, disk.WriteFile(mem, d.cfg.path(provenanceName), []byte("rotten")))
			return disk.CrashHard(mem)
		},
	} {
		t.Run(name, func(t *testing.T) {
			mem := disk.NewMem()
			d, err := Open(config(mem))
			must(t, err)
			must(t, d.Replay(t.Context(), d.State, 1))
			_, err = d.Flush()
			must(t, errors.Join(err, d.RecordDispute()))
			if left := before(t, d, mem); left != nil {
				must(t, d.Close())
				d, err = Open(config(left))
				must(t, err)
			}
			replaceFrom(t, d, "b")
			replaceFrom(t, d, "b")
			must(t, d.Close())
			if kept, err := keptInTheEnd(d); err != nil || len(kept) != 1 {
				t.Errorf("kept %v (%v), want one state", kept, err)
			}
		})
	}
}

// TestKeepingCountsTheCopysVoters has a state that knows of one other voter become unusable.
func TestKeepingCountsTheCopysVoters(t *testing.T) {
	for wantKept, voters := range [][]raft.ServerID{{"a", "b", "c"}, {"a", "b"}} {
		d, err := Open(config(disk.NewMem()))
		must(t, err)
		must(t, d.Replay(t.Context(), d.State, 1))
		c, err := d.Checkpoint()
		must(t, err)
		d.State.Refuse(errors.New("unusable"))
		replaceWith(t, d, c, "b", voters...)
		must(t, d.Close())
		if kept, err := keptInTheEnd(d); err != nil || len(kept) != wantKept {
			t.Errorf("with the voters %v: kept %v (%v) for an operator, want %d", voters, kept, err, wantKept)
		}
	}
}

// TestUnknownSourceMayBeANewMember has a copy come from a cluster with a member that the old state
// does not know.
func TestUnknownSourceMayBeANewMember(t *testing.T) {
	d, err := Open(config(disk.NewMem()))
	must(t, err)
	must(t, d.Replay(t.Context(), d.State, 1))
	c, err := d.Checkpoint()
	must(t, err)
	replaceWith(t, d, c, "", "a", "c")
	if got, want := d.Sources(), []string{"b", "c"}; !slices.Equal(got, want) {
		t.Errorf("the sources are %v, want %v", got, want)
	}
	must(t, d.Close())
}

// TestCopyOfACopyKnowsItsOrigin checks that the receiver need not ask the sender, which may be gone
// by then.
func TestCopyOfACopyKnowsItsOrigin(t *testing.T) {
	d, err := Open(config(disk.NewMem()))
	must(t, err)
	must(t, d.Replay(t.Context(), d.State, 1))
	d.Expect("b", []string{"origin"})
	for _, c := range []struct {
		sender string
		want   []string
	}{{"c", []string{"c"}}, {"b", []string{"b", "origin"}}} {
		if replaceFrom(t, d, c.sender); !slices.Equal(d.Sources(), c.want) {
			t.Errorf("the sources are %v, want %v", d.Sources(), c.want)
		}
	}
	must(t, d.Close())
}
