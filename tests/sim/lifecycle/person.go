package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
)

// This file lists every situation in which the manual asks for a person, and does what it says there. A store that needs
// help in any other situation fails the life.

// situation is a need for a person. It must follow from what the site has done, and not only from what a member says.
type situation struct {
	name   string
	page   string // below docs/, with its anchor
	holds  func(*site, *machine) bool
	remedy func(*site, *machine)
}

// timeout is how long after the last fault a person looks. By then, each automatic remedy has had
// its turn.
const timeout = minute

// situations returns the list. The first one that holds is counted, so special cases come before general ones.
func situations() []situation {
	return []situation{
		{
			name: "a kill before an unused archive has its first base",
			page: "known-issues.md#no-store-starts-with-a-new-archive",
			holds: func(s *site, m *machine) bool {
				return s.interrupted && !s.ledger.anyArchived() && allowEmpty.MatchString(m.trouble())
			},
			remedy: func(s *site, m *machine) { s.retire(allowEmpty, m.trouble()) },
		},
		{
			name:   "a process was replaced while it could not reach the bucket",
			page:   "diskless.md#if-a-store-was-replaced",
			holds:  func(s *site, m *machine) bool { return s.branched && !s.clustered() && m.exitsWith(archive.ErrFork) },
			remedy: (*site).chooseBranch,
		},
		{
			name: "a second branch after a restore, a recovery or a replacement",
			page: "restore.md#retire-a-branch-after-a-recovery",
			holds: func(s *site, m *machine) bool {
				return s.branched && m.serves() && keepThis.MatchString(m.volume.seen.Health.Advice)
			},
			remedy: func(s *site, m *machine) { s.retire(keepThis, m.volume.seen.Health.Advice) },
		},
		{
			name: "an initial member that was replaced in the first moments",
			page: "known-issues.md#an-initial-member-stops-with-errremoved",
			holds: func(s *site, m *machine) bool {
				return s.shape == byList && s.spares > 0 && s.interrupted && !m.volume.whole && m.exitsWith(replkv.ErrRemoved)
			},
			remedy: func(s *site, m *machine) { s.hit(destroyed, m) },
		},
		{
			name:   "most initial members were lost before the first commit",
			page:   "known-issues.md#a-new-cluster-keeps-waiting-for-its-members",
			holds:  func(s *site, m *machine) bool { return s.lacksQuorum(m) && s.mishaps.crashed && s.nothingApplied() },
			remedy: (*site).emptyAll,
		},
		{
			name: "a replaced directory has writes that the restore lacks",
			page: "diskless.md#if-a-store-was-replaced",
			holds: func(s *site, m *machine) bool {
				return m.exitsWith(replkv.ErrWrongCluster) && s.mishaps.any() && s.hasLeaderBeside(m)
			},
			remedy: func(s *site, m *machine) { s.hit(destroyed, m) },
		},
		{
			name: "a replaced directory ends with a write that was never acknowledged",
			page: "diskless.md#if-a-store-was-replaced",
			holds: func(_ *site, m *machine) bool {
				return m.exitsWith(replkv.ErrWrongCluster) && m.volume.outdated && m.volume.undecided
			},
			remedy: func(s *site, m *machine) { s.hit(destroyed, m) },
		},
		{
			name: "a replaced directory is older than the retention",
			page: "diskless.md#if-a-store-was-replaced",
			holds: func(s *site, m *machine) bool {
				return m.exitsWith(replkv.ErrWrongCluster) && m.volume.outdated && !s.archiveHas(m.volume.seen.Archive.Timeline)
			},
			remedy: func(s *site, m *machine) { s.hit(destroyed, m) },
		},
		{
			name:   "all pods were deleted, and old ones died after a new one had joined",
			page:   "known-issues.md#a-cluster-without-disks-does-not-restore-itself",
			holds:  func(s *site, m *machine) bool { return s.lacksQuorum(m) && s.mishaps.deleted && s.mishaps.crashed },
			remedy: (*site).replaceCluster,
		},
		{
			name:   "stopping members were cut off before they had handed over",
			page:   "known-issues.md#a-cluster-without-disks-does-not-restore-itself",
			holds:  func(s *site, m *machine) bool { return s.lacksQuorum(m) && s.mishaps.cutStop && !s.mishaps.crashed },
			remedy: (*site).replaceCluster,
		},
		{
			name: "a voter was lost while fewer than three voted",
			page: "troubleshooting.md#no-quorum",
			holds: func(s *site, m *machine) bool {
				return s.lacksQuorum(m) && s.mishaps.crashed && len(votersOf(&m.volume.seen)) < 3
			},
			remedy: (*site).replaceCluster,
		},
		{
			name:   "most voters were lost, and a member with data survived",
			page:   "restore.md#when-a-majority-is-lost",
			holds:  func(s *site, m *machine) bool { return s.lacksQuorum(m) && s.mishaps.crashed },
			remedy: (*site).replaceCluster,
		},
		lostSite(),
	}
}

// lostSite never holds by itself. The step that causes it calls for help at once, because empty members would begin a
// new store.
func lostSite() situation {
	return situation{
		name:   "all disks were lost without RestoreEmpty",
		page:   "restore.md#survive-the-loss-of-a-site",
		holds:  func(*site, *machine) bool { return false },
		remedy: func(s *site, _ *machine) { s.restoreByHand(time.Time{}) },
	}
}

// callPerson reports whether a person has helped. quiet is the time since the last fault.
func (s *site) callPerson(quiet time.Duration) bool {
	if quiet < timeout {
		return false
	}
	for _, one := range situations() {
		if i := slices.IndexFunc(s.machines, func(m *machine) bool { return one.holds(s, m) }); i >= 0 {
			s.help(one, s.machines[i])
			return true
		}
	}
	return false
}

// maxHelps ends a life in which a remedy does not work, and is asked for again and again.
const maxHelps = 5

func (s *site) help(one situation, m *machine) {
	s.Note("a person is needed: %s (docs/%s)", one.name, one.page)
	s.Count(PersonPrefix + one.name)
	if s.helps++; s.helps > maxHelps {
		s.abort("the manual's remedy does not help", "%s%s", one.name, describe(s.machines))
	}
	one.remedy(s, m)
}

func (m *machine) exitsWith(err error) bool {
	return !m.serves() && m.exits >= 2 && errors.Is(m.last.err, err)
}

// lacksQuorum reports whether a member says that it has no quorum, and is right because a mishap has taken the disks.
func (s *site) lacksQuorum(m *machine) bool {
	seen := &m.volume.seen
	return m.serves() && s.mishaps.any() && seen.Health.State != replkv.Healthy && len(votersOf(seen)) > 0 && !s.hasMajority(seen)
}

func (s *site) nothingApplied() bool {
	return !slices.ContainsFunc(s.machines, func(m *machine) bool { return !m.serves() || m.volume.seen.CommitIndex > 1 })
}

// hasLeaderBeside reports whether a lineage other than a member's has a leader.
func (s *site) hasLeaderBeside(m *machine) bool {
	return slices.ContainsFunc(s.machines, func(other *machine) bool {
		return other.serves() && other.volume.seen.Role == "leader" && other.volume.seen.Lineage != m.volume.seen.Lineage
	})
}

// archiveHas reports whether the bucket has an owner record of a timeline.
func (s *site) archiveHas(timeline string) bool {
	return slices.ContainsFunc(s.provider.bucket.Names(".json"), func(name string) bool { return strings.HasPrefix(name, "timelines/"+timeline+"_") })
}

// These match what members say.
var (
	timelineName   = regexp.MustCompile(`\b[0-9a-f]{16}\b`)
	branchWithData = regexp.MustCompile(`([0-9a-f]{16}) ends with revision`)
	allowEmpty     = regexp.MustCompile(`allow an empty store with: replkv archive retire ARCHIVE((?: [0-9a-f]{16})+)`)
	keepThis       = regexp.MustCompile(`to keep, run: replkv archive retire ARCHIVE((?: [0-9a-f]{16})+)`)
)

func (s *site) retire(command *regexp.Regexp, message string) {
	s.retireTimelines(strings.Fields(command.FindStringSubmatch(message)[1]))
}

// retireTimelines may fail because no branch would be left. The manual then says to try again later.
func (s *site) retireTimelines(names []string) {
	s.Note("a person retires %v: %v", names, replkv.RetireTimelines(context.Background(), &s.provider.bucket, names...))
}

// chooseBranch looks at each branch that the error of Open names, and keeps the one with the highest revision. Each
// write that was promised to be in the archive must be in one of them.
func (s *site) chooseBranch(m *machine) {
	var best struct {
		name     string
		revision replkv.Revision
		keys     map[string]bool
	}
	anywhere := map[string]bool{}
	for _, match := range branchWithData.FindAllStringSubmatch(m.trouble(), -1) {
		from, keys := s.source(time.Time{}), map[string]bool{}
		from.Timeline = match[1]
		what := "the branch " + from.Timeline
		got := s.restoreCopy(what, from)
		for _, w := range s.ledger.judge(what, got.Items, nil) {
			keys[w.key], anywhere[w.key] = true, true
		}
		if got.Revision >= best.revision {
			best.name, best.revision, best.keys = from.Timeline, got.Revision, keys
		}
	}
	for _, w := range s.ledger.snapshot(func(w *write) bool { return isArchived(w) && !anywhere[w.key] }) {
		s.abort("a write is lost although "+w.archived, "no branch has %v", &w)
	}
	s.ledger.waive(func(w *write) bool { return !best.keys[w.key] })
	s.ledger.forgetMoments()
	names := slices.Compact(slices.Sorted(slices.Values(timelineName.FindAllString(m.trouble(), -1))))
	s.retireTimelines(slices.DeleteFunc(names, func(name string) bool { return name == best.name }))
}

// replaceCluster recovers from a survivor, or deletes all data so that the members restore the archive.
func (s *site) replaceCluster(*machine) {
	if s.disks && (!s.archive.RestoreEmpty || s.dice.percent(50)) {
		s.recoverNewest()
	} else {
		s.emptyAll(nil)
	}
}

func (s *site) emptyAll(*machine) {
	s.destroyAll()
	s.resume(5 * second)
}

// recoverNewest creates a new cluster from the directory with the newest log.
func (s *site) recoverNewest() {
	s.traps.disarm()
	s.stop(closes, 0, s.machines...)
	var best *machine
	var newest replkv.DirInfo
	for _, m := range s.machines {
		info := s.inspect(m, m.volume.dir)
		if len(info.Members) > 0 && cmp.Or(cmp.Compare(info.LastTerm, newest.LastTerm), cmp.Compare(info.LastIndex, newest.LastIndex)) > 0 {
			best, newest = m, info
		}
	}
	if best == nil {
		s.abort("no directory can be recovered", "%s", describe(s.machines))
	}
	s.Note("a person recovers the directory of %s", best.id)
	old := best.volume.dir
	s.runCommand(best, old+"+", func(cfg replkv.Config) error {
		_, err := replkv.Recover(context.Background(), cfg, old)
		return err
	})
	s.mishaps.forget()
	s.ledger.recoverFrom(best.volume.seen.Lineage, best.volume.seen.Revision)
	for _, m := range s.machines {
		if m != best {
			m.volume = newVolume()
		}
	}
	s.branched = true
	s.startRestored()
}
