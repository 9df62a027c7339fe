package health

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// slowMember has some facts before a read, and others once that has begun.
type slowMember struct {
	Member
	before, after func(*Facts)
	read          time.Duration
}

func (m *slowMember) Facts() *Facts {
	f := well()
	if m.before != nil {
		m.before(f)
	}
	return f
}

func (m *slowMember) Read(ctx context.Context) error {
	m.before = m.after
	select {
	case <-time.After(m.read):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *slowMember) Admit(context.Context) bool { return m.Facts().Held == "" }

func TestReady(t *testing.T) {
	electing := func(f *Facts) { f.leaderless(0) }
	for name, c := range map[string]struct {
		member slowMember
		passes bool
		cause  Cause
		took   time.Duration
	}{
		"well":                   {slowMember{}, true, "", 0},
		"under load":             {slowMember{read: 2 * time.Second}, true, "", 2 * time.Second},
		"degraded":               {slowMember{after: func(f *Facts) { f.QuotaExceeded = true }}, true, CauseQuota, 0},
		"held":                   {slowMember{after: func(f *Facts) { f.Held = "why" }}, false, CauseNotReady, 0},
		"stopping":               {slowMember{before: func(f *Facts) { f.Stopping = true }}, false, CauseStopping, 0},
		"the read hangs":         {slowMember{read: time.Hour}, false, CauseSlow, 3 * time.Second},
		"catching up":            {slowMember{read: time.Hour, after: func(f *Facts) { f.ReadWait = time.Second }}, false, CauseCatchingUp, 3 * time.Second},
		"known to be far behind": {slowMember{before: func(f *Facts) { f.ReadWait = time.Minute }}, false, CauseCatchingUp, 0},
		"an election ends":       {slowMember{before: electing, read: time.Second}, true, "", time.Second},
		"an election begins":     {slowMember{after: electing}, true, CauseElection, 0},
		"an election lasts":      {slowMember{before: electing, after: electing, read: time.Hour}, false, CauseElection, 3 * time.Second},
		"a transfer lasts":       {slowMember{after: func(f *Facts) { electing(f); f.Transfer = now }, read: time.Hour}, false, CauseElection, 3 * time.Second},
		"writes are stuck":       {slowMember{after: func(f *Facts) { f.Leader.Delay = time.Minute }}, false, CauseSlow, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if v, passes := Ready(t.Context(), &c.member); passes != c.passes || v.Cause != c.cause || time.Since(began) != c.took {
				t.Errorf("%s: Ready = %v after %v with %#v, want %v after %v with cause %q",
					name, passes, time.Since(began), v, c.passes, c.took, c.cause)
			}
		})
	}
}
