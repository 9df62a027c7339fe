package main

// Watches must deliver every event exactly once and in order.
var ofWatches = []mutant{
	{
		name: "a watcher attaches to the hub too early and misses events",
		file: "internal/member/watch/hub.go",
		old:  "case h.ended || len(h.members) > 0 && pos < h.at:",
		new:  "case h.ended:",
		by:   trial{why: watched},
	},
	{
		name: "a demoted watcher receives an event twice",
		file: "internal/member/watch/watcher.go",
		old:  "w.pos = max(w.pos, w.resume)",
		new:  "w.pos = max(w.pos, w.resume) - 1",
		by:   trial{pkg: "internal/member/watch", run: "^TestHistoryThenLive$", why: `want revision \d+`},
	},
	{
		name: "a demoted watcher misses an event",
		file: "internal/member/watch/watcher.go",
		old:  "w.resume = w.queue[0].Revision - 1",
		new:  "w.resume = w.queue[0].Revision",
		by:   trial{why: watched},
	},
	{
		name: "a progress report overtakes events",
		file: "internal/member/watch/hub.go",
		old:  "Revision: max(h.at, w.after), Progress: true",
		new:  "Revision: max(h.at, w.after) + 1, Progress: true",
		by:   trial{pkg: "internal/member/watch", run: "^TestProgressDoesNotOvertakeEvents$", why: `after progress \d+`},
	},
	{
		name: "a watcher misses the last change on a page of history",
		file: "internal/member/watch/backlog.go",
		old:  "b.open(p, read.Changes)",
		new:  "b.open(p, read.Changes[:max(len(read.Changes)-1, min(1, len(read.Changes)))])",
		by:   trial{why: watched},
	},
	{
		name: "a watcher misses the changes of a page that was dropped",
		file: "internal/member/watch/backlog.go",
		old:  "oldest.dropped = true",
		new:  "oldest.dropped = false",
		by:   trial{pkg: "internal/member/watch", run: "^TestCostOfDroppedPages$", why: `want revision \d+`},
	},
	{
		name: "a message with several revisions lacks the first",
		file: "internal/serve/service/watch.go",
		old:  "if i < last {",
		new:  "if 0 < i && i < last {",
		by:   trial{seed: 11, why: watched},
	},
	{
		name: "a watch begins one revision late",
		file: "internal/member/watch/loop.go",
		old:  "w := &Watcher{loop: l, o: o, pos: o.After,",
		new:  "w := &Watcher{loop: l, o: o, pos: o.After + min(1, o.After/2),",
		by:   trial{profile: "crashes", why: watched + "|revision is in the future"},
	},
}
