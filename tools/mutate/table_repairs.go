package main

// A repair must not serve wrong data, and must not cost the quorum.
var ofRepairs = []mutant{
	{
		name: "a restart forgets that the state differs",
		file: "internal/member/datadir/condition.go",
		old:  "disk.Mark(d.cfg.FS, d.cfg.path(differsName))",
		new:  "disk.SyncDir(d.cfg.FS, d.cfg.Dir)",
		by:   trial{pkg: "tests/cluster", run: "^TestCrashDuringRepair$", why: `no crash came between|served after the verdict`},
	},
	{
		name: "half of the voters overrule the other half",
		file: "internal/member/condition/votes.go",
		old:  "independent(group) >= 2 && weight(group) > total/2",
		new:  "weight(group) >= total/2",
		by:   trial{pkg: "tests/cluster", run: "^TestNoMajorityChangesNothing$", why: `Scrub: `},
	},
	{
		name: "a member that waits for its repair stops appending",
		file: "open.go",
		old:  "max(db.state.State().Index, db.fsm.skipped())",
		new:  "db.state.State().Index",
		by:   trial{pkg: "tests/cluster", run: "^TestRefusingMemberKeepsQuorum$", why: `Set`},
	},
}
