package health

import (
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/member/tracker"
)

// Releases of format 1 send no verdict, so a report judges them by what they do send.

// oldContactLimit is for how long a member may not answer such a leader.
const oldContactLimit = 3 * time.Second

func sendsVerdict(res *replkvv1.StatusResponse) bool { return res.GetHealth() != "" }

// oldVerdict judges a member that sends no verdict.
func oldVerdict(res *replkvv1.StatusResponse) Verdict {
	switch {
	case res.GetQuotaExceeded():
		return degraded(CauseQuota, "writes are refused")
	case res.GetDisk() != "ok":
		return degraded(CauseDisk, "its disk is %s", res.GetDisk())
	case !res.GetMayVote():
		return Verdict{Degraded, CauseCatchingUp, "it may not vote yet", advice(CauseCatchingUp, &Facts{ID: res.GetId()})}
	}
	return Verdict{State: Healthy}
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
	return !sendsVerdict(leader) && peer.GetLag() > tracker.FarBehindEntries
}
