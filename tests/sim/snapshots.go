package sim

import (
	"time"

	"github.com/replkv/replkv"
)

// snapshotOften restarts a member, and configures it to take a snapshot after every kilobyte of log
// and to keep very little of the log. The next restart undoes this.
func (n *nemesis) snapshotOften() string {
	i, ok := n.victim()
	if !ok || !n.spare() || n.members[i].slow > 0 {
		return ""
	}
	what := n.name(i)
	_ = n.c.Stop(i) // fails without a majority, because the member cannot transfer leadership
	n.members[i].eager = true
	n.later(time.Second, "restarts "+n.c.Members[i].ID+", which takes a snapshot after each kilobyte", func() { n.open(i) })
	return what
}

// eager applies snapshotOften's configuration before a member is opened.
func (n *nemesis) eager(i int, cfg *replkv.Config) {
	if i >= len(n.members) || !n.members[i].eager {
		return
	}
	cfg.SnapshotLogBytes, cfg.TrailingLogBytes = 1<<10, 1 // the minimum values
	taken := cfg.Events.SnapshotTaken
	cfg.Events.SnapshotTaken = func(e replkv.SnapshotEvent) {
		if e.Err == nil {
			n.r.count(countForced)
		}
		taken(e)
	}
}
