package main

import "slices"

// mutants is the whole table, grouped by the affected part of the code.
var mutants = slices.Concat(ofTheLog, ofSnapshots, ofReplication, ofReads, ofSessions, ofTransactions, ofApply, ofTheSweep, ofInterruptions, ofWatches, ofLeases, ofLocks, ofMembers, ofOwners, ofFiles, ofBackups, ofLifecycles, ofLiveness, ofReadiness, ofRepairs, ofQueues)

// Patterns for the messages from the simulation's checkers.
const (
	// stale matches reports of stale reads, and of reads that do not match any single revision.
	stale = `no revision matches this read|not linearizable|did not find keys|was returned before the call`
	// gone matches reports of acknowledged writes that were lost.
	gone = `acknowledged, but revision|it has lost acknowledged data|not linearizable`
	// twice matches reports of writes that were applied more than once.
	twice = `was written at revisions \d+ and \d+|no revision matches this read|want created at|not linearizable`
	// differ matches reports of members whose data differs.
	differ = `replicas differ|reports \[.*\] at revision`
	// watched matches reports of wrong watch events.
	watched = `not (ordered|unique|atomic|reliable|resumable|bookmarkable|filter|previous):`
)
