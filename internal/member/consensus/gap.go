package consensus

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store"
)

// gap tells a new leader when the downtime began.
//
// A member that has followed an earlier leader, or has led, uses its monotonic clock, so a wrong
// wall clock does no harm at a failover. It measures from when it last appended a command or
// installed a state. That is never before the proposal, so no key ends early. The time of apply
// would not do, because a leader's last entries are committed only after the downtime.
//
// Any other member compares its wall clock with that of the newest command. Releases up to v0.10.0
// promised that downtime does not count, so it does that only if its directory has a mark. The mark
// is set once the member has applied a command of a running leader. If Open set it, a start that
// ends before an election would let the next one count the earlier release's downtime.
type gap struct {
	node     *Node
	since    atomic.Pointer[time.Time] // nil until this process has appended a command or installed a state
	followed atomic.Bool               // it has applied a command during the term of that command
	warn     sync.Once
}

// maxDowntime, about 70 years in milliseconds, keeps a wrong clock from using up the running time.
const maxDowntime = command.MaxClockMillis / 4

// maxSkew is by how many milliseconds the leaders' wall clocks may differ before one of them counts
// as wrong.
const maxSkew = 10_000

// unsetBefore is the start of 1990, in Unix milliseconds. An earlier clock has yet to learn the time.
const unsetBefore = 631_152_000_000

// appending notes entries for the log. Only those with a tenure advance the running time.
func (g *gap) appending(entries []*raft.Log) {
	timed := func(e *raft.Log) bool { return e.Type == raft.LogCommand && command.HasTenure(e.Data) }
	if slices.ContainsFunc(entries, timed) {
		g.restart()
	}
}

func (g *gap) restart() { g.since.Store(new(time.Now())) }

// applied sets the mark before any caller gets the result of a command.
func (g *gap) applied(st *store.State) {
	cfg := &g.node.cfg
	if !g.followed.Load() {
		if term, led := g.node.Term(); !led || term != st.CommandTerm {
			return
		}
		g.followed.Store(true)
	}
	if cfg.Dir.CountsDowntime() {
		return
	}
	if err := cfg.Dir.CountDowntime(); err != nil { // the next entry tries again
		g.warn.Do(func() {
			cfg.Logger.Warn("could not mark the directory, so the next start may not count its downtime against keys with a TTL", "error", err)
		})
	}
}

// began returns when the downtime after st began, by the monotonic clock. If it must not count,
// began logs the reason.
func (g *gap) began(st store.State) (_ time.Time, counts bool) {
	const uncounted = "the downtime does not count against keys with a TTL"
	cfg := &g.node.cfg
	old := st.Clock
	since := g.since.Load()
	switch {
	case old.Restored && cfg.AutoRestored != nil && cfg.AutoRestored(st): // for a store without a disk, that is an ordinary restart
	case old.Restored:
		cfg.Logger.Info(uncounted, "reason", "the store was restored by hand, or from a chosen timeline")
		return time.Time{}, false
	case g.followed.Load() && since != nil:
		return *since, true
	case !cfg.Dir.CountsDowntime():
		cfg.Logger.Info(uncounted, "reason", "v0.10.0 or an earlier release has stopped the store")
		return time.Time{}, false
	}
	down, why := byWallClocks(old, st.TimeMillis, cfg.Now())
	if why != "" {
		cfg.Logger.Warn(uncounted, "reason", why, "latest_entry_time", time.UnixMilli(int64(st.TimeMillis)).UTC())
	}
	return time.Now().Add(-down), why == ""
}

// byWallClocks returns the time since the newest command, or why that is unknown. replicated is the
// highest wall clock of any command.
func byWallClocks(c command.Clock, replicated uint64, now time.Time) (_ time.Duration, why string) {
	millis := uint64(max(0, now.UnixMilli()))
	// Two clocks contradict the replicated time, and the first command does not contradict them.
	wasAhead := millis+maxSkew < replicated && c.Proposed >= c.FirstProposed
	switch {
	case c.Proposed == 0:
		return 0, "the data was written below format 4, which does not record when the store has stopped"
	case c.Proposed < unsetBefore:
		return 0, "the last leader's clock was not set; check the members' clocks"
	case c.Proposed+maxSkew < replicated && !wasAhead:
		return 0, "the last leader's clock was behind that of an earlier entry; check the members' clocks"
	case millis+maxSkew < c.Proposed:
		return 0, "this member's clock is behind the last leader's; check the members' clocks"
	}
	from := c.Proposed
	if from < replicated {
		// The last leader's clock was behind, and this member's may be the one that is ahead.
		// Counting from replicated would then count the last leader's term twice.
		from += maxSkew
	}
	return time.Duration(min(millis-min(millis, from), maxDowntime)) * time.Millisecond, ""
}
