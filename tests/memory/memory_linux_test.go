package memory

import (
	"crypto/rand"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/store"
)

// The bulk load has 500 MB.
const keys, valueBytes = 500_000, 1000

func (c *container) hasAll() {
	c.t.Helper()
	if n := c.ask("count"); n != keys {
		c.t.Fatalf("the member has %d keys, want %d", n, keys)
	}
}

func (c *container) backsUp() {
	c.t.Helper()
	if n := c.ask("backup"); n < keys*valueBytes {
		c.t.Fatalf("the backup has only %d bytes", n)
	}
}

func TestSingleStore(t *testing.T) {
	dir := t.TempDir()
	c := start(t, 128*mib, dir)
	c.ask("set 0 %d %d 0", keys, valueBytes)
	fits(t, "the bulk load", c)
	c.backsUp()
	fits(t, "a backup", c)
	c.Kill()
	c = start(t, 128*mib, dir)
	c.hasAll()
	fits(t, "a restart and a scan", c)
}

// The restore replays the log faster than the writes have arrived.
func TestRestoreOfTheArchive(t *testing.T) {
	const written = 20_000
	bucket := "MEMBER_ARCHIVE=" + t.TempDir()
	c := start(t, 128*mib, t.TempDir(), bucket)
	c.ask("set 0 %d %d 0", written, 10<<10)
	c.ask("stop")
	fits(t, "the bulk load", c)
	c = start(t, 128*mib, t.TempDir(), bucket)
	c.limit -= c.limit / 8 // the application needs some memory too
	if n := c.ask("count"); n != written {
		t.Errorf("the restored member has %d keys, want %d", n, written)
	}
	fits(t, "a restore", c)
}

func TestThreeMembers(t *testing.T) {
	ids := []string{"a", "b", "c"}
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	peers := ""
	for _, id := range ids {
		addr, err := process.ReserveAddr()
		if err != nil {
			t.Fatal(err)
		}
		peers += "," + id + "=" + addr
	}
	secret, members := rand.Text()+rand.Text(), make([]*container, len(ids))
	run := func(i int) {
		members[i] = start(t, 128*mib, dirs[i], "MEMBER_ID="+ids[i], "MEMBER_PEERS="+peers[1:], "REPLKV_SECRET="+secret)
	}
	for i := range members {
		run(i)
	}
	members[0].ask("set 0 %d %d 0", keys, valueBytes)
	fits(t, "the bulk load", members...)

	members[2].Kill()
	dirs[2] = t.TempDir()
	run(2)
	members[2].hasAll()
	fits(t, "a new member's snapshot", members...)
	members[1].backsUp()
	fits(t, "a backup", members...)

	// The leader keeps the log for the first absence. The second exceeds a quarter of the state.
	for _, missed := range []int{keys / 5, keys / 2} {
		members[2].Kill()
		members[0].ask("set 0 %d %d 0", missed, valueBytes)
		run(2)
		members[2].hasAll()
		fits(t, fmt.Sprintf("a member has missed %d writes", missed), members...)
	}

	for i, c := range members {
		c.Kill()
		run(i)
	}
	members[0].hasAll()
	fits(t, "a restart and a scan", members...)
}

// TestSizingTable measures the table in docs/sizing.md. It runs only with REPLKV_MEMORY=table.
func TestSizingTable(t *testing.T) {
	if os.Getenv("REPLKV_MEMORY") != "table" {
		t.Skip("REPLKV_MEMORY is not table")
	}
	const step = 50_000
	for _, limit := range []int64{128 * mib, 256 * mib, 512 * mib, 1024 * mib} {
		t.Run(fmt.Sprintf("%dMiB", limit/mib), func(t *testing.T) {
			c := start(t, limit, t.TempDir())
			var peaks []int64
			for n := 0; n+step <= store.MaxLeases && c.peak.Load() <= limit; n += step {
				c.ask("set %d %d 200 %d", n, n+step, 24*time.Hour)
				peaks = append(peaks, c.peak.Load()/mib)
			}
			t.Logf("the peak after every %d keys, in MiB: %v", step, peaks)
		})
	}
}
