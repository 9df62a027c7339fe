package main

// A member must have its log entries and votes on stable storage, and must notice if it has lost
// any.
var ofTheLog = []mutant{
	{
		name: "the raft log is not synced",
		file: "store/raftlog/segment.go",
		old:  "if err := s.file.SyncData(); err != nil {",
		new:  "if err := error(nil); err != nil {",
		by:   trial{seed: 8, why: gone},
	},
	{
		name: "a new log file lacks the term and vote",
		file: "store/raftlog/segment.go",
		old:  "err = l.writeState(s, first, next, l.stable())",
		new:  "err = l.writeState(s, first, next, nil)",
		by:   trial{pkg: "store/raftlog", run: "^TestCrash$", why: `stable value \d+, acknowledged`},
	},
	{
		name: "the end of the log is deleted only in memory",
		file: "store/raftlog/truncate.go",
		old:  "s, err := l.begin(first, next)",
		new:  "s, err := l.begin(first, next+100)",
		by:   trial{pkg: "store/raftlog", run: "^TestCrash$", why: `log is \d+-\d+, acknowledged|the log begins at`},
	},
	{
		name: "the floor is not synced",
		file: "store/raftlog/floor.go",
		old:  "if err := f.mu.file.SyncData(); err != nil {",
		new:  "if err := error(nil); err != nil {",
		by:   trial{pkg: "store/raftlog", run: "^TestFloorCrash$", why: `states were acknowledged`},
	},
	{
		name: "the floor is never written",
		file: "store/raftlog/floor_writer.go",
		old:  "if s := change(old); s != old {",
		new:  "if s := change(old); s != old && s.Term > s.Term {",
		by:   trial{pkg: "store/raftlog", run: "^TestFloorNoticesLostEnd$", why: `CheckFloor = ""`},
	},
}

// A snapshot must be complete before the log is truncated.
var ofSnapshots = []mutant{
	{
		name: "the log is truncated before the state is flushed",
		file: "snapshot.go",
		old:  "durable, err := f.dir.Flush()",
		new:  "durable, err := meta.Index, error(nil)",
		by:   trial{seed: 14, why: `the entries in between are missing`},
	},
	{
		name: "log entries that are pinned for a follower are deleted",
		file: "store/raftlog/pin.go",
		old:  "high = max(p.index, 1) - 1",
		new:  "high = max(high, 0)",
		by:   trial{pkg: "store/raftlog", run: "^TestPin$", why: `the log begins at`},
	},
	{
		name: "the log entry at a snapshot's index is not kept",
		file: "snapshot.go",
		old:  "pin, held := f.dir.Log.Pin(c.State.Index)",
		new:  "pin, held := f.dir.Log.Pin(c.State.Index + 1)",
		by:   trial{pkg: ".", run: "^TestFeedKeepsItsEntry$", why: `the log begins at`},
	},
	{
		name: "installing a snapshot does not replace the sessions",
		file: "store/store.go",
		old:  "s.apply.applier.adopt(s, c.state, c.sessions, c.members)",
		new:  "if s.apply.applier.sessions.byID != nil {\n\t\tc.sessions = s.apply.applier.sessions\n\t}\n\ts.apply.applier.adopt(s, c.state, c.sessions, c.members)",
		by:   trial{profile: "members", why: differ},
	},
	{
		name: "installing a snapshot does not clear the cache",
		file: "store/store.go",
		old:  "eng.index = index.New(&eng.Engine, o, func() { s.janitor.look() })",
		new:  "eng.index = index.New(&eng.Engine, o, func() { s.janitor.look() })\n\tif old := s.eng.Load(); old != nil {\n\t\teng.index.TestHooks().TakeCacheOf(old.index)\n\t}",
		by:   trial{profile: "partitions", why: differ + "|" + stale},
	},
	{
		name: "the log is not told about an installed snapshot",
		file: "fsm.go",
		old:  "f.node.Rebase(f.dir.State.State())",
		new:  "",
		by:   trial{pkg: "tests/sim", run: "^TestFirstEntryAfterSnapshot$", why: `\d+ snapshots were sent, want one`},
	},
	{
		name: "a leader sends a placeholder instead of a damaged entry",
		file: "internal/member/consensus/log.go",
		old:  "index > 1 && !l.leads() {\n\t\t*entry = *base",
		new:  "index > 1 {\n\t\t*entry = raft.Log{Index: base.Index, Term: base.Term, Type: raft.LogNoop}",
		by:   trial{pkg: "tests/cluster", run: "^TestLeaderSendsNoPlaceholder$", why: "the follower lacks an acknowledged write: .*not found"},
	},
	{
		name: "a late snapshot counts as covered by an entry from a different term",
		file: "snapshot.go",
		old:  "f.dir.Log.GetLog(index, &l) == nil && l.Term == term\n",
		new:  "f.dir.Log.GetLog(index, &l) == nil\n",
		by:   trial{pkg: ".", run: "^TestCovers$", why: `covers\(8, \d\) = true`},
	},
	{
		name: "a late snapshot is installed even though the log covers it",
		file: "snapshot.go",
		old:  "return err == nil && first <= applied+1 &&",
		new:  "return false && err == nil && first <= applied+1 &&",
		by:   trial{pkg: ".", run: "^TestCovers$", why: `covers\(8, 2\) = false`},
	},
	{
		name: "a late snapshot counts as covered despite a gap between state and log",
		file: "snapshot.go",
		old:  "return err == nil && first <= applied+1 &&",
		new:  "return err == nil && first <= index &&",
		by:   trial{pkg: ".", run: "^TestCovers$", why: `covers\(8, 2\) = true`},
	},
	{
		name: "a small file is not synced before it is renamed",
		file: "store/disk/disk.go",
		old:  "err = f.Sync()",
		new:  "err = nil",
		by:   trial{pkg: "store", run: "^TestCrashPoints$", why: `crash \d+ after operation`},
	},
}

// A leader may only count an entry as replicated once a follower has actually stored it.
var ofReplication = []mutant{
	{
		name: "entries sent ahead count as stored before the follower has written them",
		file: "transport/ahead.go",
		old:  "req.Leader = a.leader\n",
		new:  "req.Leader = a.leader\n\ta.index, a.logTerm = lastOf(req)\n\ta.answered = time.Now()\n",
		by:   trial{profile: "crashes and partitions", why: gone},
	},
	{
		name: "acknowledgements still count after the follower has lost its log",
		file: "transport/ahead.go",
		old:  "a.epoch++\n\ta.resetLocked()",
		new:  "a.drop()",
		by:   trial{pkg: "transport", run: "^TestNewAddressClearsAcknowledgements$|^TestSnapshotClearsAcknowledgements$", why: `although no process listens there|dropped entries count as stored`},
	},
	{
		name: "acknowledgements from an earlier term still count",
		file: "transport/ahead.go",
		old:  "a.term, a.asked = req.Term, 0\n\t\ta.forgetLocked()",
		new:  "a.term, a.asked = req.Term, 0",
		by:   trial{pkg: "transport", run: "^TestNewTermClearsAcknowledgements$", why: `Success:true .* after 2 requests`},
	},
	{
		name: "a request gets the response to a failed one before it",
		file: "transport/stream.go",
		old:  "if st.failure == nil {",
		new:  "if st.failure == nil || s.err == nil {",
		by:   trial{pkg: "transport", run: "^TestResponseIsNotTakenForTheNext$", why: `got the response`},
	},
	{
		name: "the first acknowledged entry counts for all that raft has asked for",
		file: "transport/ahead.go",
		old:  "req.Entries, rest = req.Entries[:len(req.Entries)-len(rest.Entries)], nil",
		new:  "rest = nil",
		by:   trial{pkg: "transport", run: "^TestUnstoredEntriesAreNotAcknowledged$", why: `while entry 5 is being written`},
	},
	{
		name: "entries sent ahead are marked as committed",
		file: "transport/ahead.go",
		old:  "Entries: entries, LeaderCommitIndex: a.commit}",
		new:  "Entries: entries, LeaderCommitIndex: a.commit + uint64(len(entries))}",
		by:   trial{pkg: "transport", run: "^TestEntriesSentAheadAreNotCommitted$", why: `but the leader's is 1`},
	},
	{
		name: "a follower commits entries that the leader has not verified",
		file: "transport/append.go",
		old:  "min(req.LeaderCommitIndex, last)",
		new:  "min(req.LeaderCommitIndex, last+1)",
		by:   trial{pkg: "transport", run: "^TestCommitStopsAtVerifiedEntry$", why: `but the leader verified`},
	},
	{
		name: "a response from a wiped member counts",
		file: "transport/identity.go",
		old:  "return t.checkIdentity(id)\n}\n\nfunc (t *Transport) checkIdentity",
		new:  "return nil\n}\n\nfunc (t *Transport) checkIdentity",
		by:   trial{pkg: "transport", run: "^TestAnswerIsChecked$", why: `the answer of a wiped member counted`},
	},
	{
		name: "an unknown outcome is reported as not done",
		file: "internal/member/consensus/entries.go",
		old:  "errors.Is(err, raft.ErrLeadershipTransferInProgress)\n}",
		new:  "errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrLeadershipLost)\n}",
		by:   trial{pkg: "internal/member/consensus", run: "^TestDefinitelyNotDone$", why: `certainly not done`},
	},
}
