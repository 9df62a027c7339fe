package main

import (
	"time"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// Releases of format 1 send no verdict, so the command judges them by these limits.
const (
	oldContactLimit = 3 * time.Second
	oldLagLimit     = 10_000
)

func sendsVerdict(res *replkvv1.StatusResponse) bool { return res.GetHealth() != "" }

// verdictOf returns a member's verdict. It omits a certificate that expires, because --cert-warning
// decides about that, and no other problem is less severe.
func verdictOf(res *replkvv1.StatusResponse) replkv.Health {
	v := replkv.Health{State: replkv.HealthState(res.GetHealth()), Reason: res.GetHealthReason(),
		Cause: replkv.HealthCause(res.GetHealthCause()), Advice: res.GetHealthAdvice()}
	switch {
	case v.Cause == replkv.CauseCertificate, res == nil:
		return replkv.Health{State: replkv.Healthy}
	case sendsVerdict(res):
		return v
	}
	return oldVerdict(res)
}

// oldVerdict judges a member that sends no verdict.
func oldVerdict(res *replkvv1.StatusResponse) replkv.Health {
	switch {
	case res.GetQuotaExceeded():
		return replkv.Health{State: replkv.Degraded, Cause: replkv.CauseQuota, Reason: "writes are refused"}
	case res.GetDisk() != "ok":
		return replkv.Health{State: replkv.Degraded, Cause: replkv.CauseDisk, Reason: "its disk is " + res.GetDisk()}
	case !res.GetMayVote():
		return replkv.Health{State: replkv.Degraded, Cause: replkv.CauseCatchingUp, Reason: "it may not vote yet",
			Advice: "wait until " + res.GetId() + " has caught up"}
	}
	return replkv.Health{State: replkv.Healthy}
}

// isOwn reports whether a verdict names a problem of the member itself. For problems of the whole
// cluster, the leader's verdict counts, because the others only repeat an earlier one.
func isOwn(v replkv.Health) bool {
	return v.State != replkv.Healthy && v.Cause != replkv.CauseSlow && v.Cause != replkv.CauseMember
}

// isDown reports whether a member does not answer the leader, whose clock shows now.
func isDown(leader *replkvv1.StatusResponse, peer *replkvv1.PeerState, now time.Time) bool {
	if sendsVerdict(leader) {
		return peer.GetDown()
	}
	return now.Sub(peer.GetLastContact().AsTime()) >= oldContactLimit
}

// isBehind reports whether a member lacks too many entries, if the leader sends no verdict on that.
func isBehind(leader *replkvv1.StatusResponse, peer *replkvv1.PeerState) bool {
	return !sendsVerdict(leader) && peer.GetLag() > oldLagLimit
}
