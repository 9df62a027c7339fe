package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
)

// crash simulates a power failure of one member.
func (n *nemesis) crash() string {
	i, ok := n.victim()
	if !ok || !n.spare() {
		return ""
	}
	what := n.name(i)
	n.crashNow(i)
	n.later(6*time.Second, "restarts "+n.c.Members[i].ID, func() { n.open(i) })
	return what
}

// crashNow crashes member i, and records whether data was lost.
func (n *nemesis) crashNow(i int) {
	seed := n.rng.Uint64()
	n.crashTo(i, func(fs *disk.Mem) *disk.Mem { return n.after(fs, seed) })
}

// crashTo is like Cluster.CrashTo, but also ends the old disk's faults. They do not affect what is
// left after the crash, but a stalled disk would make Close leak goroutines.
func (n *nemesis) crashTo(i int, left func(*disk.Mem) *disk.Mem) {
	v := n.members[i]
	v.life.over.Store(true)
	n.c.CrashTo(i, func(fs *disk.Mem) *disk.Mem {
		fs = left(fs)
		v.disk.SetFault(nil)
		for _, end := range v.stalls {
			end()
		}
		v.stalls = nil
		return fs
	})
}

// after returns what is left on a disk after a power failure. Synced data survives. Other data may
// be lost completely or block by block, and a file that was being appended to may end anywhere.
func (n *nemesis) after(fs *disk.Mem, seed uint64) *disk.Mem {
	rng := rand.New(rand.NewPCG(seed, 0))
	hard := disk.CrashHard(fs)
	left := hard
	if rng.IntN(5) > 0 {
		left = disk.Crash(fs, seed)
	}
	lost := false
	for _, name := range cluster.Files(fs, "data") {
		all, kept := size(fs, name), size(left, name)
		if strings.HasSuffix(name, ".log") && kept >= 0 && left != hard && rng.IntN(2) == 0 {
			written, err := readFile(fs, name)
			synced, _ := readFile(hard, name) // does not exist if its name was not synced
			if b := tear(rng, written, synced); err == nil && b != nil {
				err = writeFile(left, name, b)
				n.r.count(countTorn)
			}
			if err != nil {
				n.r.fail("tear %s: %v", name, err)
			}
		}
		lost = lost || kept < all
	}
	if lost {
		n.r.count(countLost)
	}
	return left
}

// tear returns a file that contains only the beginning of the bytes that were written since the last
// sync. It returns nil if there are no such bytes.
func tear(rng *rand.Rand, written, synced []byte) []byte {
	from := 0
	for from < min(len(written), len(synced)) && written[from] == synced[from] {
		from++
	}
	to := len(written)
	for to > from && (to <= len(synced) && written[to-1] == synced[to-1] || to > len(synced) && written[to-1] == 0) {
		to--
	}
	if to-from < 2 {
		return nil
	}
	to = from + 1 + rng.IntN(to-from-1)
	return append(written[:to:to], synced[min(to, len(synced)):]...)
}

// crashAll simulates a power failure of all members.
func (n *nemesis) crashAll() string {
	for _, i := range n.healthy() {
		n.crashNow(i)
		n.later(3*time.Second, "restarts "+n.c.Members[i].ID, func() { n.open(i) })
	}
	return "power is out"
}

// crashAt simulates a power failure right after one of the next disk operations.
func (n *nemesis) crashAt() string {
	i, ok := n.victim()
	if !ok || !n.spare() {
		return ""
	}
	crash, restart := n.prepareCrash(i)
	fs := n.members[i].disk
	fs.CrashAfter(fs.Ops()+n.rng.IntN(40), crash)
	n.later(6*time.Second, "restarts "+n.c.Members[i].ID, restart)
	return fmt.Sprintf("%s, within 40 operations", n.name(i))
}

// prepareCrash returns a power failure of member i for its disk's CrashAfter, and a function that
// restarts the member if the power has failed.
func (n *nemesis) prepareCrash(i int) (crash, restart func()) {
	m, v := n.c.Members[i], n.members[i]
	seed := n.rng.Uint64()
	var left atomic.Pointer[disk.Mem]
	fs, faulty, life, host := m.FS, v.disk, v.life, m.Host()
	crash = func() {
		if life.over.Swap(true) {
			return
		}
		n.c.Net.Kill(host) // must come first, so that nothing that this member does later is visible
		left.Store(n.after(fs, seed))
	}
	return crash, func() {
		faulty.CrashAfter(0, nil) // in case the crash has not happened yet
		if m.Down || v.life != life {
			return // the member went down for a different reason
		}
		if after := left.Load(); after != nil {
			n.crashTo(i, func(*disk.Mem) *disk.Mem { return after })
		}
		n.open(i)
	}
}

// restart shuts a member down and starts it again.
func (n *nemesis) restart() string {
	i, ok := n.victim()
	if !ok || !n.spare() || n.members[i].slow > 0 {
		return ""
	}
	what := n.name(i)
	_ = n.c.Stop(i) // fails without a majority, because the member cannot transfer leadership
	n.later(2*time.Second, "restarts "+n.c.Members[i].ID, func() { n.open(i) })
	return what
}
