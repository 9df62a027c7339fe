package main

// A lease must live at least as long as promised, but must end eventually.
var ofLeases = []mutant{
	{
		name: "a former leader can still end a lease",
		file: "store/lease_apply.go",
		old:  "case op.Term != 0 && op.Term != a.st.CommandTerm:",
		new:  "case op.Term != 0 && op.Term > a.st.CommandTerm:",
		by:   trial{pkg: "store", run: "^TestLateDecisions$", why: `status \d+, want \d+|refused decisions made`},
	},
	{
		name: "the expiry of an old lease ends a newer lease with the same ID",
		file: "store/lease_apply.go",
		old:  "case op.Term != 0 && (op.Generation != l.Generation || l.onDisk):",
		new:  "case op.Term != 0 && (op.Generation > l.Generation || l.onDisk):",
		by:   trial{pkg: "store", run: "^TestLateDecisions$", why: `status \d+, want \d+|refused decisions made`},
	},
	{
		name: "a new leader halves the remaining time of a lease",
		file: "internal/member/lease/memory_idle.go",
		old:  "l.takeover.clock.Left(x.Remaining, x.Since)",
		new:  "l.takeover.clock.Left(x.Remaining, x.Since) / 2",
		by:   trial{profile: "crashes", why: `is gone .* before its time`},
	},
	{
		name: "a leader hands over without logging the remaining times",
		file: "internal/member/lease/memory_record.go",
		old:  "l.table.Len() == 0 {",
		new:  "l.table.Len() >= 0 {",
		by:   trial{why: `still exists .* after its time`},
	},
	{
		name: "a new leader does not deduct the running time",
		file: "internal/member/lease/memory_lessor.go",
		old:  "l.takeOverLocked(l.began, running)",
		new:  "l.takeOverLocked(l.began, command.Clock{})",
		by:   trial{why: `still exists .* after its time`},
	},
	{
		name: "a key's TTL counts from the last logged running time",
		file: "store/clock.go",
		old:  "if c.Advance(env.Tenure, term) {\n\t\ta.present = c.Now()",
		new:  "if before := c.Now(); c.Advance(env.Tenure, term) {\n\t\ta.present = before",
		by:   trial{pkg: "store", run: "^TestRunningTime$", why: `counts from its own entry`},
	},
	{
		name: "a keep-alive is acknowledged before it has been logged",
		file: "internal/member/lease/memory_lessor.go",
		old:  "if e.logged == e.TTL {",
		new:  "if e.logged > 0 {",
		by:   trial{pkg: "internal/member/lease", run: "^TestRecordsRemainingTimes$|^TestKeepAliveWhileRecording$|^TestFailedRound$|^TestResetThenTold$", why: `answered`},
	},
	{
		name: "a deposed leader acknowledges keep-alives",
		file: "internal/member/lease/ask.go",
		old:  "index, term, err := l.cfg.Node.ReadIndex(ctx)",
		new:  "index, term, err := l.cfg.Node.Raft().CommitIndex(), l.cfg.Node.Raft().CurrentTerm(), error(nil)",
		by:   trial{pkg: "tests/cluster", run: "^TestCutOffLeaderCannotKeepAlive$", why: `KeepAliveOnce: <nil>`},
	},
	{
		name: "an expired lease leaves a key behind",
		file: "store/lease_apply.go",
		old:  "keys, err := a.heldKeys(l)",
		new:  "keys, err := a.heldKeys(l)\n\tkeys = keys[min(1, len(keys)):]",
		by:   trial{why: `keys of expired leases still exist`},
	},
	{
		name: "ending a lease deletes keys that are no longer attached to it",
		file: "store/lease_batch.go",
		old:  "a.noteHeld(l.ID, key, false)",
		new:  "a.noteHeld(l.ID, key, true)",
		by:   trial{pkg: "store", run: "^TestLeaseInOneEntry$|^TestMetamorphic$", why: `revoke:|keys|Get\(|Scan\(|got`},
	},
	{
		name: "a lease on disk expires early",
		file: "store/leasetable/deadline.go",
		old:  "uint64(l.Since) + uint64(l.Remaining.Milliseconds())",
		new:  "uint64(l.Since) + uint64(l.Remaining.Milliseconds()) - 100",
		by:   trial{pkg: "tests/expiry", run: "^TestOneUpgrade$", why: `is gone .* before its time`},
	},
	{
		name: "a lease on disk loses its deadline when that moves",
		file: "store/lease_batch.go",
		old:  "l.staysOnDisk() && listing != l.listed {",
		new:  "l.staysOnDisk() && l.listed.ID == 0 {",
		by:   trial{pkg: "tests/expiry", run: "^TestOneUpgrade$", why: `still exists .* after its time`},
	},
	{
		name: "the conversion to a lease on disk restarts its TTL",
		file: "internal/member/lease/memory_format4.go",
		old:  "Remaining: min(e.TTL, e.deadline.Sub(now))",
		new:  "Remaining: e.TTL",
		by:   trial{pkg: "internal/member/lease", run: "^TestConversionKeepsTheRemainingTime$", why: `the converted lease has`},
	},
}

// A lock has one holder at a time, and each new holder gets a higher token.
var ofLocks = []mutant{
	{
		name: "lock tokens do not increase",
		file: "concurrency/place.go",
		old:  "return Token(p.owner.Load())",
		new:  "return Token(p.owner.Load() - p.owner.Load() + 1)",
		by:   trial{why: `token \d+ from|token \d+ after|resource=\d+ was written at`},
	},
	{
		name: "an old IsOwner condition holds again after the lock is reacquired",
		file: "concurrency/place.go",
		old:  "Target: kv.TargetCreateRevision, Is: kv.Equal, Number: p.owner.Load()}",
		new:  "Target: kv.TargetCreateRevision, Is: kv.Greater, Number: 0}",
		by:   trial{pkg: "concurrency", run: "^TestMutex$", why: `a guarded transaction: true`},
	},
	{
		name: "a lock is acquired while another client holds it",
		file: "concurrency/place.go",
		old:  "if err == nil && ahead == \"\" {\n\t\t\treturn nil",
		new:  "if err == nil && (ahead == \"\" || rev%5 == 0) {\n\t\t\treturn nil",
		by:   trial{why: `token \d+ from|token \d+ after`},
	},
	{
		name: "a failed Lock leaves an entry in the queue",
		file: "concurrency/place.go",
		old:  "p.doubt = p.doubt || kv.OutcomeOf(err) != kv.OutcomeNotDone",
		new:  "p.doubt = false",
		by:   trial{pkg: "concurrency", run: "^TestLateEntry$", why: `a delayed write took effect after`},
	},
}
