package main

// A store must come back by itself, and with its data, however its processes begin and end. replkv
// has had each of these bugs.
var ofLifecycles = []mutant{
	{
		name: "a member that joins during the last upload is left without a quorum",
		file: "internal/member/membership/departure.go",
		old:  "return mgr.settings.Restores && mgr.Stopping()",
		new:  "return false",
		by:   trial{pkg: "tests/cluster", run: "^TestNewcomerWhileAllVotersStop$", why: `no leader|want healthy`},
	},
	{
		name: "a single store begins empty after one read error",
		file: "archive.go",
		old:  "&& !owner.Abandoned {\n\t\treturn start, err",
		new:  "&& !owner.Abandoned {\n\t\treturn start, nil",
		by:   trial{pkg: "tests/cluster", run: "^TestReadErrorSkipsNoRestore$", why: `has counted 1 runs`},
	},
	{
		name: "a write does not wait for the format",
		file: "ready.go",
		old:  "if db.members.CheckFormat() != nil {",
		new:  "if false {",
		by:   trial{pkg: "tests/cluster", run: "^TestNonvoterWaitsForTheFormat$", why: `got <nil>`},
	},
	{
		name: "a sole voter's Close does not upload its last writes",
		file: "close.go",
		old:  "case db.uploader == nil || db.abandoned.Load():",
		new:  "case true:",
		by:   trial{profile: "lifecycle", seed: 0, why: `is lost although Close returned nil`},
	},
	{
		name: "a deferred Close cuts off the handover of ShutdownWith",
		file: "close.go",
		old:  "waited := db.awaitDrain()",
		new:  "waited := false",
		by:   trial{pkg: "tests/mounted", run: "^TestCloseAfterServeLetsVoteMove$", why: `has kept its vote`},
	},
	{
		name: "a restore omits the late uploads of a historical timeline",
		file: "internal/upkeep/archiver/growth.go",
		old:  "return !l.Extent.Partial && l.Unchanged()",
		new:  "return true",
		by:   trial{pkg: "internal/upkeep/archiver", run: "^TestGrownAncestorIsABranch$", why: `the branches are`},
	},
}
