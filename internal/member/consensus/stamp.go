package consensus

import (
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/store"
)

// This file writes what only the leader knows into each entry.

// termStart is when this member applied the first command of a term, or as the leader, when it
// began to propose. If it has counted the downtime, at is when the downtime began.
type termStart struct {
	term uint64
	at   time.Time
}

// noteTerm starts the clock of a new term. Every entry of an earlier leader was proposed before
// that moment, so no time counts twice.
func (n *Node) noteTerm(st *store.State) {
	if s := n.termStart.Load(); s == nil || s.term < st.CommandTerm {
		n.termStart.CompareAndSwap(s, &termStart{st.CommandTerm, time.Now()})
	}
}

// RunningTime returns the running time, in milliseconds, that an entry would get if it were
// proposed now. ok is false unless this member leads in term, and has applied a command of it.
func (n *Node) RunningTime(term uint64) (millis uint64, ok bool) {
	st := n.cfg.State.State()
	if st.CommandTerm != term || !n.Leads(term) {
		return 0, false
	}
	running := &st.Clock
	running.Advance(n.termStart.Load().tenure(), term)
	return running.Running, true
}

func (s *termStart) tenure() command.Tenure {
	return command.Tenure{Term: s.term, Millis: uint64(time.Since(s.at).Milliseconds())}
}

// envelope returns the envelope of the next entry, without its batches.
func (n *Node) envelope() command.Envelope {
	st, now := n.cfg.State.State(), n.cfg.Now()
	env := command.Envelope{TimeMillis: uint64(max(0, now.UnixMilli())), EndsFormat0: st.Format0Rules()}
	if st.Format() < command.Format4 {
		return env
	}
	if s := n.termStart.Load(); n.Leads(s.term) {
		env.Tenure = s.tenure()
	}
	if st.Clock.Restored {
		env.FirstRevision = uint64(n.cfg.Dir.FirstRevision(st, now))
	}
	return env
}
