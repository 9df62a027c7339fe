package main

// A repair must not serve wrong data, and must not cost the quorum.
var ofRepairs = []mutant{
	{
		name: "a restart forgets that the state differs",
		file: "internal/member/datadir/condition.go",
		old:  "disk.Mark(d.cfg.FS, d.cfg.path(divergedNowName))",
		new:  "disk.SyncDir(d.cfg.FS, d.cfg.Dir)",
		by:   trial{pkg: "tests/cluster", run: "^TestCrashDuringRepair$", why: `no crash came between|served after the verdict`},
	},
	{
		name: "half of the voters overrule the other half",
		file: "internal/member/condition/votes.go",
		old:  "Corroborated(group) && weight(group) > total/2",
		new:  "weight(group) >= total/2",
		by:   trial{pkg: "tests/cluster", run: "^TestNoMajorityChangesNothing$", why: `Scrub: `},
	},
	{
		name: "copies of one state count as independent votes",
		file: "internal/member/condition/votes.go",
		old:  "if !v.related(&family[i]) {",
		new:  "if !v.related(&family[i]) || len(left) > 0 {",
		by:   trial{pkg: "internal/member/condition", run: "^TestEveryClusterOfThree$", why: `have outvoted ., which is right`},
	},
	{
		name: "a damaged state is replaced before it has been compared",
		file: "internal/member/condition/next.go",
		old:  "case s.Dispute != nil:\n\t\treturn Step{Action: AwaitMajority}",
		new:  "case s.Grade == Damaged:\n\t\treturn fetch(s, sources)",
		by:   trial{pkg: "internal/member/condition", run: "^TestEveryClusterOfThree$", why: `replaces the right value`},
	},
	{
		name: "a member with a damaged log file sends no state",
		file: "internal/member/condition/condition.go",
		old:  "MaySend() bool { return g <= DiskFull }",
		new:  "MaySend() bool { return g <= DiskFull && g != Flawed }",
		by:   trial{pkg: "internal/member/condition", run: "^TestFlawedStateIsUsable$", why: `the intact state is not used`},
	},
	{
		name: "a leader with a full disk keeps the leadership",
		file: "internal/member/condition/condition.go",
		old:  "MayLead() bool { return g <= Flawed }",
		new:  "MayLead() bool { return g <= DiskFull }",
		by:   trial{pkg: "tests/cluster", run: "^TestFullDiskNeitherLeadsNorIsPromoted$", why: `a leader with space`},
	},
	{
		name: "a restart forgets that the state is a copy",
		file: "internal/member/datadir/provenance.go",
		old:  "d.provenance.Store(&p)",
		new:  "d.provenance.Store(&provenance{})",
		by:   trial{pkg: "tests/cluster", run: "^TestCopyHasNoVoteOfItsOwn$", why: `Scrub: |lost the right value`},
	},
	{
		name: "a new replica is ready before its copy has been compared",
		file: "internal/member/membership/firstcheck.go",
		old:  "case mgr.cfg.FirstCheckDone():",
		new:  "case mgr.cfg.FirstCheckDone() || s.Gate == autopilot.GateClosed:",
		by:   trial{pkg: "tests/cluster", run: "^TestOnlyReadinessWaitsForTheComparison$", why: `has not been compared`},
	},
	{
		name: "a comparison among copies ends a dispute",
		file: "internal/upkeep/integrity/agreement.go",
		old:  "a.allVoters && a.first.dispute.YieldsTo(a.members)",
		new:  "a.allVoters",
		by:   trial{pkg: "tests/cluster", run: "^TestDisputeOutlastsAllMembers$", why: `Scrub of member`},
	},
	{
		name: "a member that waits for its repair stops appending",
		file: "fsm.go",
		old:  "max(f.dir.State.State().Index, f.skipped())",
		new:  "f.dir.State.State().Index",
		by:   trial{pkg: "tests/cluster", run: "^TestRefusingMemberKeepsQuorum$", why: `Set`},
	},
}
