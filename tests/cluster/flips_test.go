package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
)

// flipped is a stopped cluster. Members 0 and 1 have acknowledged writes that member 2, which was
// stopped earlier, does not have.
type flipped struct {
	disks []*disk.Mem
	files []string // of member 1
	want  map[string][]byte
	at    map[string]uint64 // no log entry above this index contains the key
	last  uint64            // the last entry in member 1's log
	floor uint64            // the newest entry covered by its floor file; the loss of later ones may go unnoticed
	mu    sync.Mutex
	table map[string]map[string]int // kind of file -> outcome -> number of flips
}

const flipVictim, flipBehind = 1, 2

// TestBitFlips flips single bits in every file of a stopped member. Either the member detects the
// damage, or the damage has no effect: no member serves a wrong value, and the cluster loses no
// acknowledged write. This must hold even while only the damaged member and the one without the
// newest writes are up. The only exception is writes that the floor file does not cover yet, as
// after a crash within a second of the write. The table shows the outcome of each flip.
func TestBitFlips(t *testing.T) {
	sweep.Heavy(t)
	flips := sweep.Size(12, 48)
	if testing.Short() {
		flips = 3
	}
	first := 0
	if n, err := strconv.Atoi(os.Getenv("REPLKV_FLIPS")); err == nil {
		flips = n // for a long run; use a few hundred at a time, because engines that refuse to open do not free their memory
	}
	if n, err := strconv.Atoi(os.Getenv("REPLKV_FLIPS_FROM")); err == nil {
		first = n
	}
	for name, end := range map[string]func(*Cluster, int){"stopped": (*Cluster).Stop, "crashed": func(*Cluster, int) {}} {
		t.Run(name, func(t *testing.T) {
			var f *flipped
			synctest.Test(t, func(t *testing.T) { f = restingCluster(t, end) })
			t.Run("flip", func(t *testing.T) {
				for i := first; i < first+flips/2; i++ {
					t.Run(strconv.Itoa(i), func(t *testing.T) {
						t.Parallel()
						synctest.Test(t, func(t *testing.T) { f.try(t, i) })
					})
				}
			})
			f.print(t)
		})
	}
}

func (f *flipped) print(t *testing.T) {
	t.Logf("the log ends at entry %d, and the floor file covers entry %d", f.last, f.floor)
	for _, kind := range slices.Sorted(maps.Keys(f.table)) {
		for _, outcome := range slices.Sorted(maps.Keys(f.table[kind])) {
			t.Logf("%-18s %-44s %5d", kind, outcome, f.table[kind][outcome])
		}
	}
}

// restingCluster writes to a new cluster and then stops it, using end for the last two members. It
// keeps only what was synced.
func restingCluster(t *testing.T, end func(*Cluster, int)) *flipped {
	c := NewCluster(t, 3)
	f := &flipped{want: map[string][]byte{}, at: map[string]uint64{}, table: map[string]map[string]int{}}
	set := func(n int) {
		for range n {
			key := fmt.Sprintf("key-%d", len(f.want))
			value := bytes.Repeat([]byte(key+"."), 20+len(f.want)%50)
			if _, err := c.DB(0).Set(t.Context(), key, value); err != nil {
				t.Fatal(err)
			}
			f.want[key], f.at[key] = value, c.DB(0).Status().LastLogIndex
		}
	}
	set(150)
	if err := c.CheckEqual(); err != nil {
		t.Fatal(err)
	}
	c.Stop(flipVictim) // so that its state contains tables from two flushes
	c.Restart(flipVictim)
	c.WaitReady()
	c.Stop(flipBehind)
	set(100)
	f.last = c.DB(flipVictim).Status().LastLogIndex
	end(c, flipVictim)
	end(c, 0)
	for _, m := range c.in.Members {
		f.disks = append(f.disks, disk.CrashHard(m.FS))
	}
	f.files = cluster.Files(f.disks[flipVictim], "data")
	floor, _, err := raftlog.OpenFloor(disk.CrashHard(f.disks[flipVictim]), "data/floor")
	if err != nil {
		t.Fatal(err)
	}
	f.floor = floor.State().Index
	if err := floor.Close(); err != nil {
		t.Fatal(err)
	}
	return f
}

// flip changes one bit of a file.
func flip(fs disk.FS, name string, rng *rand.Rand) error {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	b[rng.IntN(len(b))] ^= 1 << rng.IntN(8)
	w, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = w.Write(b)
	return errors.Join(err, w.Sync(), w.Close())
}

var digits = regexp.MustCompile(`[0-9]+`)

// kindOf returns a file name with its numbers replaced.
func kindOf(name string) string {
	return digits.ReplaceAllString(path.Join(path.Base(path.Dir(name)), path.Base(name)), "N")
}

func (f *flipped) try(t *testing.T, i int) {
	name := f.files[i%len(f.files)]
	c := assemble(t, 3)
	for j, m := range c.in.Members {
		m.FS = disk.CrashHard(f.disks[j])
	}
	if err := flip(c.in.Members[flipVictim].FS, name, rand.New(rand.NewPCG(uint64(i), 7))); err != nil {
		t.Fatal(err)
	}
	outcome := f.outcome(c)
	if t.Failed() {
		t.Logf("flip %d, in %s: %s", i, name, outcome)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.table[kindOf(name)] == nil {
		f.table[kindOf(name)] = map[string]int{}
	}
	f.table[kindOf(name)][outcome]++
}

// outcome starts the cluster, beginning with the damaged member, and returns the effect of the
// damage.
func (f *flipped) outcome(c *Cluster) string {
	t, v := c.t, c.in.Members[flipVictim]
	err := c.in.Open(flipVictim)
	told := "nothing is missing"
	if err != nil {
		v.Out, told = true, "refused to open: "+sentinel(err)
	} else if f.lost(c) {
		told = younger
	}
	c.Restart(flipBehind)
	if err == nil {
		f.alone(c)
		if s := v.DB().Status(); !s.MayVote && s.Err == nil {
			told = "no vote until it has caught up"
		}
	}
	c.Restart(0)
	for _, i := range []int{0, flipBehind} {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		if err := c.DB(i).Ready(ctx); err != nil {
			t.Errorf("member %d is not ready: %v", i, err)
		}
		if !f.check(ctx, t, i, c.DB(i)) {
			t.Errorf("member %d did not answer", i)
		}
		cancel()
	}
	if !v.Out && f.stopped(c) {
		v.Out, told = true, "stopped: "+sentinel(v.DB().Err())
		v.DB().Close()
	}
	return told
}

// younger is the outcome if the log has lost its last entries, and the floor file did not cover
// them yet.
const younger = "younger, lost"

// lost reports whether the damaged member may vote even though its log has lost entries from the
// end. This is allowed only if the floor file did not cover them. Call lost before another member
// has sent entries to the damaged one.
func (f *flipped) lost(c *Cluster) bool {
	s := c.DB(flipVictim).Status()
	if s.Err != nil || !s.MayVote || s.LastLogIndex >= f.last {
		return false
	}
	if s.LastLogIndex < f.floor {
		c.t.Errorf("the log ends at %d, want %d; the floor file covers %d, but the member may vote", s.LastLogIndex, f.last, f.floor)
	}
	return true
}

// alone checks the damaged member and the one without the newest writes while the third is down.
// They must serve correct data or none at all.
func (f *flipped) alone(c *Cluster) {
	v := c.DB(flipVictim)
	for end := time.Now().Add(16 * electionTimeout); time.Now().Before(end) && v.Err() == nil; {
		ctx, cancel := context.WithTimeout(context.Background(), 3*electionTimeout)
		err := c.DB(flipBehind).Ready(ctx)
		if err == nil {
			f.check(ctx, c.t, flipBehind, c.DB(flipBehind))
		}
		cancel()
		if err == nil {
			return
		}
	}
}

// stopped reads everything from the damaged member, and reports whether the member has stopped as a
// result. If a key is in memory, a Get does not read its rows on disk, but a Scan does.
func (f *flipped) stopped(c *Cluster) bool {
	v := c.DB(flipVictim)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := v.Ready(ctx); err == nil {
		f.check(ctx, c.t, flipVictim, v)
		for _, err := range v.Scan(ctx, replkv.All()) {
			if err != nil {
				break
			}
		}
	}
	return v.Err() != nil
}

// check compares the data that a member serves with the expected data, and reports whether the
// member served all of it. Errors do not count as wrong data.
func (f *flipped) check(ctx context.Context, t testing.TB, i int, db *replkv.DB) bool {
	for key, want := range f.want {
		item, err := db.Get(ctx, key)
		switch {
		case errors.Is(err, replkv.ErrNotFound) && f.at[key] > f.floor: // not covered by any guarantee
		case errors.Is(err, replkv.ErrNotFound):
			t.Errorf("member %d lost %s", i, key)
			return false
		case err != nil:
			return false
		case !bytes.Equal(item.Value, want):
			t.Errorf("member %d serves a wrong value of %s", i, key)
			return false
		}
	}
	return true
}

// sentinel returns the text of the sentinel error that err matches.
func sentinel(err error) string {
	for _, s := range []error{replkv.ErrCorrupt, replkv.ErrFormatTooNew, replkv.ErrStaleIdentity, replkv.ErrWrongCluster, replkv.ErrInvalidConfig} {
		if errors.Is(err, s) {
			return s.Error()
		}
	}
	text := err.Error()
	if at := strings.LastIndex(text, ": "); at >= 0 {
		text = text[at+2:]
	}
	return "unnamed error: " + text
}
