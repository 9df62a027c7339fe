//go:build full

package upgrade

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/replkv/replkv/internal/codec/command"
)

var raised = fmt.Sprint("the cluster has format ", command.NewestFormat)

// TestRollingUpgrade begins with a release of format 1, goes back on one member, and raises the
// format at the end.
func TestRollingUpgrade(t *testing.T) {
	op := startRollout(t, format1)
	old, next := op.old, op.next
	a, b, c := op.members[0], op.members[1], op.members[2]

	op.work()
	op.restart(a, next)
	op.lead(a)                          // a new leader of old followers
	for _, m := range []*member{a, b} { // a new member and an old one
		op.refused("must be upgraded", next, "add", "counter", "1", "-e", m.Addr)
		op.refused("must be upgraded", next, "txn", "add counter 1", "-e", m.Addr)
	}
	op.restart(b, next)
	op.lead(c) // an old leader of new followers, which vote for it
	op.until("restart c with the new release", next, "status")
	op.refused("unknown to c", next, "upgrade", "-e", a.Addr)
	if !hasVoted(t, b.Dir) {
		t.Fatal("b has not voted with the new release")
	}
	op.restart(b, old)
	c.stop() // so that b takes part in an election
	op.until("2 of 3 voters answer", old, "status")
	op.work()
	c.start(next)
	op.restart(b, next)
	op.until("run: replkv upgrade", next, "status")
	op.until(raised, next, "upgrade")
	op.work()
	op.lead(b)

	op.checkLoads()
	op.until(`{"sum":7}`, next, "add", "counter", "7", "-o", "json") // after the loads, whose history must explain each revision

	const tooNew = "format is newer than this version can read"
	backup := filepath.Join(t.TempDir(), "backup")
	op.until("", next, "backup", backup)
	op.refused(tooNew, old, "verify", backup)
	op.refused(tooNew, old, "restore", backup, "--dir", filepath.Join(t.TempDir(), "restored"))
	c.stop()
	op.refused(tooNew, old, c.args()...)
	c.start(next) // the refusal has done no harm
	op.until(healthy, next, "check")
}

func TestBesideFormat2(t *testing.T) { raiseFormat(runBeside(t, format2)) }
func TestBesideFormat3(t *testing.T) { raiseFormat(runBeside(t, format3)) }
func TestBesideFormat4(t *testing.T) { raiseFormat(goBack(runBeside(t, format4))) }
func TestBesideV050(t *testing.T)    { raiseFormat(goBack(runBeside(t, v050))) }
func TestBesideV060(t *testing.T)    { raiseFormat(goBack(leadAgain(runBeside(t, v060)))) }
func TestBesideV070(t *testing.T)    { raiseFormat(goBack(leadAgain(runBeside(t, v070)))) }
func TestBesideV080(t *testing.T)    { raiseFormat(goBack(leadAgain(runBeside(t, v080)))) }
func TestBesideV090(t *testing.T)    { goBackWithAll(leadAgain(runBeside(t, v090))) }

// goBackWithAll is for an earlier release with the same format. All members run this release, and
// then the earlier one again, although "replkv upgrade" has run.
func goBackWithAll(op *operator) {
	op.restart(op.members[2], op.next)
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

// leadAgain lets the last member run this release, and then lead with the earlier one again.
func leadAgain(op *operator) *operator {
	c := op.members[2]
	op.restart(c, op.next)
	op.token.check()
	op.until(healthy, op.next, "check") // the older format is no fault
	op.restart(c, op.old)
	op.lead(c)
	op.until("member c: passed", op.old, "scrub", "c")
	op.token.check()
	return op
}

// goBack returns the last member to the earlier release after all have run this one, which must not
// raise the format by itself.
func goBack(op *operator) *operator {
	c := op.members[2]
	op.restart(c, op.next)
	op.until("run: replkv upgrade", op.next, "status")
	op.restart(c, op.old)
	return op
}

// runBeside runs members of an earlier release beside those of this one. Each kind leads, and
// compares all members' data. In the end, only the last member runs the earlier release.
func runBeside(t *testing.T, commit string) *operator {
	op := startRollout(t, commit)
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
	return op
}

// raiseFormat upgrades the last member and raises the format, which the earlier release must then
// refuse.
func raiseFormat(op *operator) {
	a, c := op.members[0], op.members[2]
	op.refused("unknown to c", op.next, "upgrade", "-e", a.Addr)
	op.restart(c, op.next)
	op.token.check()
	op.until(raised, op.next, "upgrade")
	op.work()
	op.token.check()
	op.until("member a: passed", op.next, "scrub", "a")
	op.checkLoads()
	op.token.expire()

	c.stop()
	op.refused("format is newer than this version can read", op.old, c.args()...)
	c.start(op.next)
	op.until(healthy, op.next, "check")
}

// hasVoted reports whether a member's log contains the record of a vote that the release of format
// 1 does not know.
func hasVoted(t *testing.T, dir string) bool {
	names, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(names, func(name string) bool {
		content, _ := os.ReadFile(name)
		return bytes.Contains(content, []byte("ReplkvVote"))
	})
}
