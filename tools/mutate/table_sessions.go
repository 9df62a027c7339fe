package main

// Every batch must be applied exactly once, even if messages are lost.
var ofSessions = []mutant{
	{
		name: "a batch that is proposed twice is applied twice",
		file: "store/session.go",
		old:  "if r := s.result(b.Seq); r != nil {",
		new:  "if r := s.result(b.Seq); r != nil && b.Seq == 0 {",
		by:   trial{profile: "partitions", why: twice},
	},
	{
		name: "the result of a batch is not kept",
		file: "store/session.go",
		old:  "s.results = append(s.results, keptResult{b.Seq, len(enc)})\n",
		new:  "",
		by:   trial{profile: "partitions", why: twice + "|" + differ},
	},
	{
		name: "loading the state loses track of which batches were applied",
		file: "store/session.go",
		old:  "\t\tt.add(s)\n",
		new:  "\t\ts.results = nil\n\t\tt.add(s)\n",
		by:   trial{profile: "crashes and partitions", why: twice + "|" + differ},
	},
	{
		name: "the low-water mark passes an unanswered batch",
		file: "internal/member/session/writer.go",
		old:  "low = min(low, seq-1)",
		new:  "low = min(low, seq)",
		by:   trial{pkg: "internal/member/session", run: "^TestSlowBatchHoldsWindow$", why: `the writes ended|the window was never reached`},
	},
	{
		name: "a writer repeats operations with an unknown outcome in a new session",
		file: "internal/member/session/writer.go",
		old:  "if !maybe {\n\t\t\tw.awaited",
		new:  "if !maybe || maybe {\n\t\t\tw.awaited",
		by:   trial{pkg: "internal/member/session", run: "^TestExactlyOnce$", why: `writes were done`},
	},
	{
		name: "a write with an unknown outcome is resent under a new number",
		file: "internal/member/consensus/commit.go",
		old:  "res, err = n.Send(ctx, l, batch)\n",
		new:  "if res, err = n.Send(ctx, l, batch); err != nil && kv.OutcomeOf(err) != kv.OutcomeNotDone {\n\t\t\treturn notDone(errors.Join(session.ErrLost, kv.ErrInvalidArgument))\n\t\t}\n",
		by:   trial{profile: "partitions", why: twice},
	},
	{
		name: "a remote write with an unknown outcome is resent under a new number",
		file: "client/batch.go",
		old:  "again := lost && e.Outcome == kv.OutcomeNotDone\n",
		new:  "again := lost && e.Outcome == kv.OutcomeNotDone || e.Outcome == kv.OutcomeUnknown\n",
		by:   trial{pkg: "client", run: "^TestUnansweredWriteResent$|^TestRefusalKeepsUnknownOutcome$|^TestExactlyOnce$", why: `overloaded; \d+ calls|a final refusal after an unknown outcome|ModRevision:\d+ Version:\d+`},
	},
	{
		name: "a refused retry hides that an earlier attempt may have succeeded",
		file: "internal/member/consensus/commit.go",
		old:  "maybe = maybe || kv.OutcomeOf(err) != kv.OutcomeNotDone\n",
		new:  "maybe = kv.OutcomeOf(err) != kv.OutcomeNotDone\n",
		by:   trial{pkg: "tests/cluster", run: "^TestRefusalKeepsUnknownOutcome$", why: `the outcome of the completed write`},
	},
}

// Transactions must be isolated from each other.
var ofTransactions = []mutant{
	{
		name: "an Update ignores changes to the keys that it has read",
		file: "kv/tx.go",
		old:  "out.If = append(out.If, Unchanged(Key(key), t.Revision()))",
		new:  "_ = key",
		by:   trial{why: stale},
	},
	{
		name: "an Update ignores changes to the ranges that it has read",
		file: "kv/tx.go",
		old:  "out.If = append(out.If, Unchanged(r, t.Revision()))",
		new:  `_, out.If = r, append(out.If, Unchanged(Key("never written"), t.Revision()))`,
		by:   trial{why: stale},
	},
	{
		name: "a conditional Set ignores its condition if the key has been overwritten",
		file: "store/write.go",
		old:  "if op.Conditional && !conditionHolds(&before, op.IfRevision) {\n\t\tres.Status = command.Conflict\n\t\treturn res, nil\n\t}\n\tt := txnRun",
		new:  "if op.Conditional && before.Number < 2 && !conditionHolds(&before, op.IfRevision) {\n\t\tres.Status = command.Conflict\n\t\treturn res, nil\n\t}\n\tt := txnRun",
		by:   trial{why: `the condition did not hold|not linearizable`},
	},
	{
		name: "an Unchanged condition ignores changes in the open Pebble batch",
		file: "store/txn.go",
		old:  "if c.Mod > since {",
		new:  "if c.Mod > since && c.Mod == 0 {",
		by:   trial{pkg: "store", run: "^TestGrouping$|^TestMetamorphic$|^TestUnchanged", why: `got |states differ|differ|Get\(|want`},
	},
	{
		name: "a DeleteRange deletes at most two keys",
		file: "store/write.go",
		old:  "\t\tbytes += uint64(len(key))\n",
		new:  "\t\tif bytes += uint64(len(key)); len(keys) == 2 {\n\t\t\tbreak\n\t\t}\n",
		by:   trial{why: `revision \d+ did not delete`},
	},
	{
		name: "a failed transaction is not rolled back",
		file: "store/txn.go",
		old:  "a.over.cut(staged)",
		new:  "a.over.cut(len(a.over.changes))",
		by:   trial{pkg: "store", run: "^TestTxnTooLarge$|^TestMetamorphic$", why: `entry \d+ batch \d+:`},
	},
}
