//go:build full

package upgrade

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
)

// TestServiceLivesThroughUpgrade follows docs/upgrading.md with a busy program that embeds the
// store. Then members fail, and new clusters are restored from before and after the upgrade. Each
// step ends with an audit.
func TestServiceLivesThroughUpgrade(t *testing.T) {
	op := newOperator(t)
	oldApp := buildProgram(t, "app", lastRelease)
	nextApp := buildProgram(t, "app", checkout)
	s := newSite(*op, "production")
	s.open(oldApp)
	s.carryOn("started")
	s.awaitFormat(servedFormat)

	backup, backedUp := s.backUp()
	before := time.Now()

	for _, m := range s.Members {
		s.replace(m, nextApp)
		s.carryOn("rolled out to " + m.ID)
	}
	c := s.Members[2]
	s.replace(c, oldApp)
	s.command(s.next, "member", "lead", c.ID)
	s.carryOn("went back with c, which leads")
	s.replace(c, nextApp)
	s.carryOn("rolled out again")

	restores := s.goBack(oldApp)
	var unreplaced, replaced kv.Revision // before and after the last member's restart
	for _, m := range s.Members {
		unreplaced = s.revision()
		s.replace(m, nextApp)
		replaced = s.revision()
	}
	s.carryOn("rolled out after all had gone back")
	s.awaitFormat(servedFormat)
	s.until(raised, s.next, "upgrade")
	s.carryOn("ran replkv upgrade")

	leader, followers := s.roles()
	leader.Kill()
	s.awaitTraffic(followers...)
	after := time.Now()
	s.start(leader, nextApp)
	s.carryOn("killed the leader")

	_, followers = s.roles()
	wiped := followers[0]
	wiped.Kill()
	s.must(os.RemoveAll(wiped.Dir))
	s.start(wiped, nextApp)
	s.carryOn("wiped a follower")
	s.command(s.next, "member", "lead", wiped.ID) // so that keys expire by its copy of the leases
	s.carryOn("made the wiped member the leader")

	restores = append(restores, []restore{
		{"archive-before", s.next, nextApp, moment{before, before}, []string{s.archive, "--at", before.Format(time.RFC3339Nano)}},
		{"archive-after", s.next, nextApp, moment{after, after}, []string{s.archive, "--at", after.Format(time.RFC3339Nano)}},
		{"backup-with-old-release", s.old, oldApp, backedUp, []string{backup}},
	}...)
	s.endTraffic()

	restored := map[*site]kv.Revision{}
	for _, r := range restores {
		successor, rev := s.restore(r)
		restored[successor] = rev
	}

	s.finalAudit()
	s.wantExpiryAcross("the end of the rollout", unreplaced, replaced)
	s.until("member "+wiped.ID+": passed", s.next, "scrub", wiped.ID)
	for successor, rev := range restored {
		successor.finalAudit()
		successor.wantExpiryAcross("the restore", rev, rev)
	}
}

// backUp returns the file of a new backup, and when it was taken.
func (s *site) backUp() (string, moment) {
	file := filepath.Join(s.t.TempDir(), "site.backup")
	taken := moment{from: time.Now()}
	s.command(s.next, "backup", file)
	taken.to = time.Now()
	s.carryOn("backed up")
	return file, taken
}

// goBack returns all members and their workers to the old release. The results restore, with that
// release, a backup and an archive that this one has written.
func (s *site) goBack(oldApp string) []restore {
	backup, backedUp := s.backUp()
	at := time.Now()
	for _, m := range s.Members {
		s.replace(m, oldApp)
		s.carryOn("went back with " + m.ID)
	}
	return []restore{
		{"new-backup-with-old-release", s.old, oldApp, backedUp, []string{backup}},
		{"new-archive-with-old-release", s.old, oldApp, moment{at, at}, []string{s.archive, "--at", at.Format(time.RFC3339Nano)}},
	}
}

// replace restarts a member with another program, and waits until the cluster is healthy.
func (s *site) replace(m *process.Member, app string) {
	s.t.Helper()
	s.must(m.Stop())
	s.start(m, app)
	s.command(s.next, "check")
}

// carryOn ends a step: all members must serve traffic, be healthy, and pass an audit.
func (s *site) carryOn(step string) {
	s.t.Helper()
	s.t.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), s.name, step)
	s.awaitTraffic(s.Members...)
	s.command(s.next, "check")
	s.until(healthy, s.next, "status")
	s.audit()
}

type restore struct {
	name    string
	release release
	app     string
	moment  moment
	source  []string // arguments of "replkv restore"
}

var restoredRevision = regexp.MustCompile(`revision (\d+)`)

// restore restores one member of a new site, lets two empty ones join, and runs traffic there.
// It also returns the revision of s that was restored.
func (s *site) restore(r restore) (*site, kv.Revision) {
	next := newSite(*s.operator, r.name)
	a := next.Members[0]
	out := next.command(r.release, append([]string{"restore", "--dir", a.Dir, "--id", a.ID, "--addr", a.Addr}, r.source...)...)
	match := restoredRevision.FindStringSubmatch(out)
	if match == nil {
		s.t.Fatalf("the restore names no revision:\n%s", out)
	}
	number, err := strconv.ParseInt(match[1], 10, 64)
	next.must(err)
	rev := kv.Revision(number)

	// No key can expire before the member starts, so the comparison is exact.
	l, _ := s.ledger()
	reader, err := replkv.OpenReadOnly(replkv.Config{Dir: a.Dir})
	next.must(err)
	got := next.collect(reader.Scan(s.t.Context(), kv.Prefix("")))
	next.must(reader.Close())
	next.must(l.checkContents(got, rev))

	next.inherited, err = l.restored(r.moment, rev, time.Now())
	next.must(err)
	next.open(r.app)
	next.carryOn("restored")
	next.awaitFormat(servedFormat)
	next.endTraffic()
	return next, rev
}
