package health

import (
	"context"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/timeouts"
)

// Live decides what /livez answers. It fails once the store has stopped, so that the process is
// restarted.
func Live(m Member) (v Verdict, passes bool) {
	v = Judge(m.Facts())
	return v, v.Cause != CauseStopped
}

// Ready decides what /readyz answers. It passes if a linearizable read through the member works in
// normal time, and the member is not unavailable for another reason.
//
// Only a read can show that a member has the data: heartbeats carry no commit index, so a member
// that waits for a snapshot does not know how far behind it is. The read also waits for a change of
// leader like any other call, so a transfer does not make the probe fail.
func Ready(probe context.Context, m Member) (v Verdict, passes bool) {
	f := m.Facts()
	if v = Judge(f); !mayRead(v) {
		return v, false
	}
	ctx, cancel := context.WithTimeout(probe, f.takes(timeouts.Stuck))
	defer cancel()
	err := m.Read(ctx)
	f = m.Facts()
	f.ReadErr = err
	if v = Judge(f); err != nil || !mayRead(v) {
		return v, false
	}
	if passes = m.Admit(probe); !passes || f.Held != "" {
		v = Judge(m.Facts())
	}
	return v, passes
}

// mayRead reports whether a verdict leaves the decision to a read.
func mayRead(v Verdict) bool { return v.State != Unavailable || v.Cause == CauseElection }

// Serving decides what gRPC's health service answers, until ctx is done. It calls set with each
// change. A member serves once a read has worked and it is not held as a new replica, and from then
// on while it knows a leader that serves calls, is not stopping, and has no rival.
func Serving(ctx context.Context, m Member, set func(serving bool)) {
	defer set(false)
	for ready, served := false, false; ctx.Err() == nil; {
		_, changed := m.Leader()
		ready = ready || (m.Read(ctx) == nil && m.Facts().Held == "" && !m.Facts().Archive.BlocksReadiness)
		id, _ := m.Leader()
		if now := ready && id != "" && takesCalls(m.Facts()); now != served && ctx.Err() == nil {
			set(now)
			served = now
		}
		wait.Pause(ctx, changed, time.Second)
	}
}

func takesCalls(f *Facts) bool {
	return !f.Stopping && f.Rivals == "" && f.Leader.Problem.Kind != ProblemNoMajority
}
