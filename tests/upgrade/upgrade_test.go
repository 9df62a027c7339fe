//go:build full

package upgrade

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/replkv/replkv/internal/command"
)

// servedFormat is the format in which both releases run a new cluster, and to which this one raises
// an older cluster.
const servedFormat = uint32(command.Format6)

var raised = fmt.Sprint("the cluster has format ", command.NewestFormat)

// TestRollingUpgrade lets each release lead the other one, and goes back on one member.
func TestRollingUpgrade(t *testing.T) {
	op := startRollout(t)
	old, next := op.old, op.next
	a, b, c := op.members[0], op.members[1], op.members[2]

	op.work()
	op.restart(a, next)
	op.lead(a) // a new leader of old followers
	op.restart(b, next)
	op.lead(c) // an old leader of new followers, which vote for it
	op.restart(b, old)
	c.stop() // so that b takes part in an election
	op.until("2 of 3 voters answer", old, "status")
	op.work()
	c.start(next)
	op.restart(b, next)
	op.lead(b)

	op.checkLoads()
	op.until(`{"sum":7}`, next, "add", "counter", "7", "-o", "json") // after the loads, whose history must explain each revision

	backup := filepath.Join(t.TempDir(), "backup")
	op.until("", next, "backup", backup)
	op.until("", old, "verify", backup)
	op.until("", old, "restore", backup, "--dir", filepath.Join(t.TempDir(), "restored"))
	op.until(healthy, next, "check")
}

// TestBesideLastRelease runs members of both releases together. Each kind leads, and compares all
// members' data. Then all members run this release, and go back although "replkv upgrade" has run.
func TestBesideLastRelease(t *testing.T) {
	op := startRollout(t)
	op.token = op.setExpiring("token")
	op.token.readWithCombinedOptions()
	a, b, c := op.members[0], op.members[1], op.members[2]
	op.restart(a, op.next)
	op.lead(a)
	op.until("member a: passed", op.next, "scrub", "a")
	op.restart(b, op.next)
	op.lead(c)
	op.until("member c: passed", op.old, "scrub", "c")
	op.restart(a, op.old)
	op.until(healthy, op.next, "check")
	op.restart(a, op.next)

	// The last member runs this release, and then leads with the last release again.
	op.restart(c, op.next)
	op.token.check()
	op.until(healthy, op.next, "check")
	op.restart(c, op.old)
	op.lead(c)
	op.until("member c: passed", op.old, "scrub", "c")
	op.token.check()

	op.restart(c, op.next)
	op.until(healthy, op.next, "check")
	op.until(raised, op.next, "upgrade")
	op.work()
	for _, m := range op.members {
		op.restart(m, op.old)
	}
	op.work()
	op.token.check()
	op.until("member a: passed", op.old, "scrub", "a")
	op.checkLoads()
	op.token.expire()
	op.until(healthy, op.old, "check")
}
