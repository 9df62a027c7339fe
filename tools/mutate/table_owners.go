package main

// A term has one leader, and a directory has one owner.
var ofOwners = []mutant{
	{
		name: "a vote follows the candidate's address",
		file: "transport/server.go",
		old:  "if resp.Granted {",
		new:  "if resp.Granted && s.t.member.Node == nil {",
		by:   trial{profile: "elections", why: `term \d+ has two leaders`},
	},
	{
		name: "a vote that only raft has recorded is given again",
		file: "internal/member/consensus/ballot.go",
		old:  `b.term, b.candidate = term, ""`,
		new:  `b.term = term`,
		by:   trial{pkg: "internal/member/consensus", run: "^TestBallotAfterUnknownVote$", why: `vote for a in term 6: true`},
	},
	{
		name: "a torn vote goes to the previous candidate",
		file: "store/raftlog/guardstore.go",
		old:  "return []byte(noCandidate), nil",
		new:  "return value, nil",
		by:   trial{pkg: "store/raftlog", run: "^TestTornVote$", why: `the vote of term 3 is for "a:1"`},
	},
	{
		name: "the directory's lock belongs to the process",
		file: "store/disk/lock.go",
		old:  "return lockFile(name)",
		new:  "return Default.(osFS).FS.Lock(name)",
		by:   trial{pkg: "store/disk", run: "^TestLockUnderOtherNames$", why: `second Lock as data: <nil>`},
	},
	{
		name: "the directory follows the working directory",
		file: "store/disk/resolve.go",
		old:  "	return resolved\n",
		new:  "	return dir + resolved[:0]\n",
		by:   trial{pkg: "tests/cluster", run: "^TestPathChangesMeaning$", why: `was deleted, moved or replaced|the other directory contains`},
	},
}
