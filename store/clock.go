package store

import "github.com/replkv/replkv/internal/command"

// This file applies the times in an envelope. command.Clock explains them.

// advanceClock must be called before the entry's term becomes the CommandTerm.
func (a *applier) advanceClock(env *command.Envelope, term uint64) {
	a.present = 0
	if a.st.Format() < command.Format4 {
		return
	}
	c := &a.st.Clock
	if c.FirstRevision == 0 {
		c.FirstProposed, c.FirstRevision = env.TimeMillis, uint64(a.st.Revision)
	}
	c.Proposed = env.TimeMillis
	if a.st.CommandTerm != term {
		c.Led = 0
	}
	if c.Advance(env.Tenure, term) {
		a.present = c.Now()
	}
}
