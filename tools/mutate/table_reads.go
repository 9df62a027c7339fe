package main

// Reads must be linearizable.
var ofReads = []mutant{
	{
		name: "reads are served before the term's epoch has been applied",
		file: "internal/member/consensus/confirm.go",
		old:  "st.CommandTerm != term {",
		new:  "st.CommandTerm > term {",
		by:   trial{pkg: "internal/member/consensus", run: "^TestNoReadIndexBeforeEpoch$", why: `the leader has answered`},
	},
	{
		name: "a leader reads without a round although there is a second voter",
		file: "internal/member/consensus/confirm.go",
		old:  "err == nil && len(voters) == 1 && string(voters[0].ID) == c.node.cfg.ID",
		new:  "err == nil && len(voters) <= 2",
		by:   trial{pkg: "tests/cluster", run: "^TestReadsWithoutRoundEndWithSecondVoter$", why: `has answered without the second voter`},
	},
	{
		name: "the only voter reads before it has applied what is committed",
		file: "internal/member/consensus/reads.go",
		old:  "return ok && n.applied.known.Load() >= index",
		new:  "return ok && index > 0",
		by:   trial{pkg: "tests/cluster", run: "^TestSoleVoterSeesWhatNonvoterHasShown$", why: `not found`},
	},
	{
		name: "reads are served without confirmation by a quorum",
		file: "internal/member/consensus/confirm.go",
		old:  "case yes > len(voters)/2:",
		new:  "case yes > 0:",
		by:   trial{profile: "partitions", why: stale},
	},
	{
		name: "a follower's request confirms the leader's term even if the follower is in another term",
		file: "internal/member/consensus/reads.go",
		old:  "if err == nil && term == confirmed &&",
		new:  "if err == nil && confirmed > 0 &&",
		by:   trial{pkg: "internal/member/consensus", run: "^TestRequestConfirms$", why: `asked others: false`},
	},
	{
		name: "a follower's request counts as a quorum in a cluster with four voters",
		file: "internal/member/consensus/reads.go",
		old:  "len(voters) <= votersOfOneTrip",
		new:  "len(voters) <= 4",
		by:   trial{pkg: "internal/member/consensus", run: "^TestRequestConfirms$", why: `asked others: false`},
	},
	{
		name: "a confirmation from the previous round counts",
		file: "internal/member/consensus/confirm.go",
		old:  "p != nil && p.stamp >= round {",
		new:  "p != nil && p.stamp+1 >= round {",
		by:   trial{pkg: "internal/member/consensus", run: "^TestStaleConfirmIgnored$", why: `in round \d+: \d yes`},
	},
	{
		name: "a confirmation counts for the round in which it arrives",
		file: "internal/member/consensus/confirm.go",
		old:  "p.stamp = stamp",
		new:  "p.stamp = c.round",
		by:   trial{pkg: "internal/member/consensus", run: "^TestStaleConfirmIgnored$", why: `in round \d+: \d yes`},
	},
	{
		name: "a read joins a round that began before it",
		file: "internal/member/consensus/reads.go",
		old:  "r.next = nil\n\treturn b",
		new:  "return b",
		by:   trial{pkg: "tests/cluster", run: "^TestOverlappingReads$", why: `a round that began before it`},
	},
	{
		name: "a read does not wait until its index has been applied",
		file: "internal/member/consensus/reads.go",
		old:  "return r.node.applied.wait(ctx, limit, b.index)",
		new:  "return r.node.applied.wait(ctx, limit, min(b.index, 1))",
		by:   trial{why: stale},
	},
	{
		name: "a View does not request a read index",
		file: "tx.go",
		old:  "err := db.await(ctx, op, &o)",
		new:  "err := db.calls.Check(ctx)",
		by:   trial{why: stale},
	},
	{
		name: "MaxStaleness is measured from the response instead of the request",
		file: "internal/member/consensus/reads.go",
		old:  "r.fresh.note(readPoint{asked, a.index, a.term}, r.node.cfg.State.State().Index)",
		new:  "r.fresh.note(readPoint{asked.Add(time.Since(asked)), a.index, a.term}, r.node.cfg.State.State().Index)",
		by:   trial{pkg: "tests/cluster", run: "^TestMaxStalenessCountsFromRequest$", why: `acknowledged .* ago`},
	},
}
