package main

// Only members that are eligible may vote.
var ofMembers = []mutant{
	{
		name: "a member votes after losing its data",
		file: "internal/member/membership/eligibility.go",
		old:  "return errors.New(p.reason())",
		new:  "return nil",
		by:   trial{pkg: "tests/cluster", run: "^TestBelowFloor$", why: `is the leader, but lacks the newest write`},
	},
	{
		name: "a member forgets that it has lost its data",
		file: "internal/member/datadir/identity.go",
		old:  "func(d *record) { d.lost = true }",
		new:  "func(d *record) { d.lost = false }",
		by:   trial{pkg: "tests/cluster", run: "^TestDataLossRemembered$|^TestBelowFloorTwice$", why: `may vote`},
	},
	{
		name: "a membership change counts a non-voter towards the quorum",
		file: "internal/member/membership/rules.go",
		old:  "if x.ID != removed && (!x.Nonvoter || x.ID == added) {",
		new:  "if x.ID != removed {",
		by:   trial{pkg: "tests/cluster", run: "^TestNonvotersDoNotCountForQuorum$", why: `Remove: `},
	},
	{
		name: "a non-voter is promoted before it has caught up",
		file: "internal/member/membership/changes.go",
		old:  "if why != \"\" {\n\t\treturn table, notYet",
		new:  "if why == \"?\" {\n\t\treturn table, notYet",
		by:   trial{pkg: "tests/cluster", run: "^TestAddVoterGivesUp$", why: `m3 is unreachable: .*, outcome`},
	},
	{
		name: "a member is accepted with the wrong data directory",
		file: "store/member.go",
		old:  "case c.Incarnation != m.Incarnation:",
		new:  "case c.Incarnation == none:",
		by:   trial{pkg: "store", run: "^TestMemberIdentity$", why: `incarnation 2 of 1 .*: <nil>, want directory is not`},
	},
	{
		name: "a member that was removed and added again can use its old directory",
		file: "store/member.go",
		old:  "case !known, m.Added > c.Since:",
		new:  "case !known:",
		by:   trial{pkg: "store", run: "^TestMemberIdentity$", why: `: <nil>, want member was removed`},
	},
}
