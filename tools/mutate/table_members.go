package main

// Only members that are eligible may vote.
var ofMembers = []mutant{
	{
		name: "a member votes after losing its data",
		file: "internal/member/membership/eligibility.go",
		old:  "return errors.New(why)",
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
	{
		name: "members of different lineages talk to each other",
		file: "transport/identity.go",
		old:  "case id.Lineage != own.Lineage && ",
		new:  "case false && ",
		by:   trial{pkg: "tests/cluster", run: "^TestOldDiskOfEarlierFounding$", why: `another lineage`},
	},
	{
		name: "a member stops on the word of one peer",
		file: "internal/member/membership/hearing.go",
		old:  "!h.works && len(voters) > 0 && h.voters-len(voters) <= h.voters/2",
		new:  "len(voters) > 0",
		by:   trial{pkg: "tests/cluster", run: "^TestOldDiskOfEarlierFounding$", why: `store is closed`},
	},
	{
		name: "a directory joins again although the cluster lacks its writes",
		file: "internal/member/membership/admission.go",
		old:  "case len(back.GetLandmark()) > 0:",
		new:  "case false:",
		by:   trial{pkg: "tests/cluster", run: "^TestNewerDataIsKept$", why: `the members are`},
	},
	{
		name: "a snapshot replaces writes that it lacks",
		file: "store/lineage.go",
		old:  "if !st.named() || live.refusal.Load() != nil {",
		new:  "if st.named() || live.refusal.Load() != nil {",
		by:   trial{pkg: "tests/cluster", run: "^TestMajorityRolledBack$/^later_snapshot$", why: `a linearizable read returns`},
	},
	{
		name: "a copy takes the ID of a member that answers",
		file: "internal/member/membership/admission.go",
		old:  "if !g.isGone(id) {",
		new:  "if false {",
		by:   trial{pkg: "tests/cluster", run: "^TestTwinWaitsForSilence$", why: `another process has just answered`},
	},
	{
		name: "a voter stops without waiting for its successor",
		file: "db.go",
		old:  "db.group.Leave(ctx)",
		new:  "",
		by:   trial{pkg: "tests/cluster", run: "^TestAllVotersLeaveAtOnce$", why: `no leader`},
	},
}
