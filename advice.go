package replkv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// HealthCause is the kind of problem in a verdict. It is empty for a problem of no listed kind.
// Later releases may add kinds.
type HealthCause string

// These are the kinds of problems.
const (
	CauseStopped     HealthCause = "stopped"     // see Status.Err
	CauseNotJoined   HealthCause = "not joined"  // this member belongs to no cluster yet
	CauseElection    HealthCause = "election"    // the leader is changing
	CauseNoQuorum    HealthCause = "no quorum"   // too few voters answer
	CauseNoLeader    HealthCause = "no leader"   // enough voters answer, but they elect no leader
	CauseUnreachable HealthCause = "unreachable" // this member cannot reach the leader
	CauseSlow        HealthCause = "slow"        // the leader holds up writes
	CauseDamage      HealthCause = "damage"      // see Status.Scrub and Status.Repair
	CauseDifference  HealthCause = "difference"  // see Status.Comparison
	CauseQuota       HealthCause = "quota"       // see Status.QuotaExceeded
	CauseDisk        HealthCause = "disk"        // see Status.Disk
	CauseMember      HealthCause = "member"      // another member reports a problem, usually the leader about a follower
	CauseCatchingUp  HealthCause = "catching up" // this member lacks entries
	CauseFailing     HealthCause = "failing"     // see Status.Failing
	CauseCertificate HealthCause = "certificate" // see Status.CertificateExpires
	CauseArchive     HealthCause = "archive"     // see Status.Archive
)

// investigate is the advice if there is no better one.
const investigate = "check the disks and the network of the members, and read their logs"

// because adds the cause to a verdict on s, and the advice that goes with it.
func (h Health) because(cause HealthCause, s *Status) Health {
	h.Cause, h.Advice = cause, advice(cause, s)
	return h
}

func advice(cause HealthCause, s *Status) string {
	switch cause {
	case CauseStopped:
		return afterStop(s.Err)
	case CauseNotJoined:
		return fmt.Sprintf("add member %s at %s on a member of the cluster", s.ID, s.Addr)
	case CauseElection:
		return "wait, because an election takes a few seconds"
	case CauseNoQuorum:
		_, down := s.voters()
		return "start " + namedMembers(down) + " again, with the same directories"
	case CauseNoLeader:
		return "check that the members can reach each other, and read their logs"
	case CauseUnreachable:
		return fmt.Sprintf("check the network and the certificates between %s and %s", s.ID, s.LeaderID)
	case CauseDamage:
		if len(s.Members) == 1 && s.Repair.Err != nil {
			return "no other member can repair it, so keep its directory, copy the keys that can be read, and restore a backup"
		}
		if s.Repair.Err != nil {
			return fmt.Sprintf("start all members, so that one can repair member %s; the last attempt failed: %v", s.ID, s.Repair.Err)
		}
		return fmt.Sprintf("wait until member %s has repaired itself, and check its disk and memory", s.ID)
	case CauseDifference:
		return "start all members, so that a majority can decide which one is repaired; if none agree, keep all directories, and recover from the right one"
	case CauseQuota:
		if s.Disk == "full" {
			return "free space on the disk of member " + s.ID
		}
		return "delete keys and compact the history, or free space if a member's disk is full"
	case CauseDisk:
		return "check for a full or slow disk, and transfer leadership to another member"
	case CauseMember:
		if i := slices.IndexFunc(s.Members, func(m MemberStatus) bool { return m.Down }); i >= 0 {
			return "start member " + s.Members[i].ID + " again"
		}
	case CauseCatchingUp:
		return fmt.Sprintf("wait until member %s has caught up", s.ID)
	case CauseFailing:
		return fmt.Sprintf("read the log of member %s, and remove the cause; the member keeps trying", s.ID)
	case CauseArchive:
		if s.Archive.Err == nil {
			return "wait if a large base is being uploaded; otherwise check the speed of the link to the archive"
		}
		return fmt.Sprintf("check that member %s can write to the archive; it keeps trying", s.ID)
	case CauseCertificate:
		return "renew the certificate of member " + s.ID
	}
	return investigate
}

// afterStop returns what to do about a member that err has stopped.
func afterStop(err error) string {
	switch {
	case errors.Is(err, ErrRemoved):
		return "switch it off"
	case errors.Is(err, ErrCorrupt):
		return "start it again, so that the other members repair it; if it does not start, keep its directory, and replace it"
	case errors.Is(err, ErrStaleIdentity):
		return "remove it from the cluster, and add it again with an empty directory"
	case errors.Is(err, ErrFormatTooNew):
		return "start it with a newer release"
	}
	return "start it again"
}

// namedMembers returns "member a" or "members a, b and c".
func namedMembers(ids []string) string {
	if n := len(ids); n > 1 {
		return "members " + strings.Join(ids[:n-1], ", ") + " and " + ids[n-1]
	}
	return "member " + strings.Join(ids, "")
}
