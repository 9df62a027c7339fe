package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/replkv/replkv/tests/sim/lifecycle"
	"github.com/replkv/replkv/tests/sim/workload"
)

// Coverage counts the events in one or more runs.
type Coverage map[string]int

// Names of events. Each fault that the nemesis causes is also counted, under its own name.
const (
	countElections = "elections"
	countForced    = "snapshots taken by force"
	countAgain     = "requests sent twice"
	countSnapshots = "snapshots taken"
	countSent      = "snapshots sent"
	countInstalled = "snapshots installed"
	countStalls    = "disks stalled"
	countLost      = "crashes that lost unsynced bytes"
	countTorn      = "torn tails"
	countSeconds   = "cluster seconds"
	countFlips     = "bits flipped"
	countRefused   = "damaged members refused"
	countHarmless  = "damaged members that found nothing missing"
	countFailed    = "members stopped by their disk"
	countReplaced  = "members replaced"
	countJoined    = "members joined"
	countRemoved   = "members removed"
	countPromoted  = "members promoted"

	countDemoted       = "watches demoted"
	countSwapped       = "addresses swapped"
	countCrashInVote   = "crashes between writes to the stable store"
	countRaised        = "formats raised during faults"
	countNotRaised     = "upgrades that failed"
	countRolledBack    = "members rolled back"
	countTooOld        = "old members refused"
	countSnapshotAgain = "whole snapshots sent twice"
	countRotted        = "running members with flipped bits"
	countPlanted       = "values changed silently"
	countRotTwo        = "two members damaged at once"
	countRotFound      = "scrubs that found silent damage"
	countSieges        = "lasting faults of a minority"
	countOutages       = "lasting faults that stopped all writes"
	countHealthy       = "clusters that were healthy before a lasting fault"
	countArchiveFaults = "requests to the archive that failed or were repeated"
	countArchiveHangs  = "requests to the archive that hung"
	countArchiveGaps   = "gaps in archives"
	countArchivePoints = "points restored from archives"

	countArchiveRivals  = "second writers of an archive"
	countArchiveLosses  = "objects that an archive has lost"
	countArchiveAlarms  = "harmed archives that were not healthy"
	countArchiveTrusted = "harmed archives that were healthy, and were restored"

	countLifetimes  = "leases that ended within both bounds"
	countGrown      = "clusters grown from one member"
	countReplaysCut = "first members cut off in the early log"

	countPeaks        = "peaks in which every member is late"
	countLastingPeaks = "lasting peaks without another fault"

	countBootstraps = "foundings by replicas"
	countRejoined   = "outdated directories that joined again"
	countHandedOn   = "voters made spares"
	countDropped    = "silent members dropped"

	countQuorumsLost  = "quorums lost in large steps"
	countRestored     = "clusters that restored themselves"
	countWrongDeploys = "first deploys with a wrong image"
	countFailedStops  = "errors from Shutdown"

	countResets = "calls that were reset"
)

// sometimes lists events that must have happened in a long run with many seeds. If one has not,
// something is not being tested.
var sometimes = []string{
	countElections, countSnapshots, countSent, countInstalled, countLost, countTorn, workload.CountUnknown, workload.CountUnknownIf, workload.CountUnknownOn,
	workload.CountConflicts, countFlips, countRefused, countHarmless, countFailed, countReplaced, countJoined, countRemoved, countPromoted, workload.CountCompacted,
	workload.CountLocks, workload.CountSessions, workload.CountExpired, workload.CountKept, countForced, countAgain, countSnapshotAgain, workload.CountDone, countDemoted, countStalls,
	countSwapped, countCrashInVote, countRaised, countNotRaised, countRolledBack, countOutages, countRotted, countPlanted, countArchiveHangs,
	countBootstraps, countRejoined, countHandedOn, countDropped, countArchiveRivals, countArchiveLosses, countArchiveAlarms, countArchiveTrusted,
	countGrown, countReplaysCut, rollOutStep.name, drainStep.name, lifecycle.CountLives,
	countResets, workload.CountTold, workload.CountMirrors, workload.CountJobs,
}

// often lists events that must have happened after only a few seeds.
var often = []string{workload.CountDone, workload.CountUnknown, workload.CountUnknownOn, workload.CountConflicts, countElections, countSnapshots, countLost, countAgain, workload.CountRevisions,
	countSieges, countHealthy, countRotFound, countArchiveFaults, countArchivePoints, countLifetimes, countPeaks, countLastingPeaks}

// All events in often must have happened after SomeSeeds seeds, and those in sometimes after
// ManySeeds.
const (
	SomeSeeds = 20
	ManySeeds = 200
)

// Add adds the counts from another run.
func (c Coverage) Add(other Coverage) {
	for name, n := range other {
		c[name] += n
	}
}

// Missing returns the events that should have happened within this number of seeds, but did not.
func (c Coverage) Missing(seeds int) (missing []string) {
	var names []string
	if seeds >= SomeSeeds {
		names = append(names, often...)
	}
	if seeds >= ManySeeds {
		names = append(names, sometimes...)
		for _, h := range harms {
			names = append(names, h.name)
		}
	}
	if c[lifecycle.CountLives] >= ManySeeds {
		names = append(names, lifecycle.Events()...)
	}
	for _, name := range names {
		if c[name] == 0 && !slices.Contains(missing, name) {
			missing = append(missing, name)
		}
	}
	return missing
}

// Persons returns a table of the situations that have needed a person, the most frequent one first.
func (c Coverage) Persons() string {
	names := slices.SortedFunc(maps.Keys(c), func(a, b string) int { return cmp.Or(c[b]-c[a], cmp.Compare(a, b)) })
	var b strings.Builder
	fmt.Fprintf(&b, "times that a person was needed in %d lives:\n", c[lifecycle.CountLives])
	for _, name := range names {
		if why, ok := strings.CutPrefix(name, lifecycle.PersonPrefix); ok {
			fmt.Fprintf(&b, "%7d  %s\n", c[name], why)
		}
	}
	return b.String()
}

func (c Coverage) String() string {
	var b strings.Builder
	for i, name := range slices.Sorted(maps.Keys(c)) {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%d %s", c[name], name)
	}
	return b.String()
}

// counters counts the events in a run.
type counters struct {
	mu sync.Mutex // protects the field below
	by Coverage
}

func (c *counters) add(name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.by[name] += n
}

func (c *counters) of(name string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.by[name]
}

func (r *run) count(name string) { r.cover.add(name, 1) }
