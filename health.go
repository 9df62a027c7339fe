package replkv

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/transport"
)

// HealthState is a verdict on a member and its cluster.
type HealthState string

const (
	// Healthy means that a write through this member can commit in normal time, that all members
	// follow the leader, and that no damage or difference is known.
	Healthy HealthState = "healthy"
	// Degraded means that this member serves calls, but something needs attention.
	Degraded HealthState = "degraded"
	// Unavailable means that linearizable calls through this member are expected to fail.
	Unavailable HealthState = "unavailable"
)

// Health is a member's verdict. A follower's includes what the leader has reported within the last
// election timeout.
type Health struct {
	State  HealthState
	Reason string // the worst problem, for operators; "" if State is Healthy
	Cause  HealthCause
	Advice string // what an operator should do about it
}

// These limits are in election timeouts.
const (
	slowWrites  = 1
	stuckWrites = 3
	// silentFollower is how long a follower may go without accepting an append. The leader sends one
	// every one to two heartbeat intervals, also if nothing is written.
	silentFollower = 3
	// longElection is how long an election may take, and longTransfer a transfer of leadership.
	longElection, longTransfer = 5, 2
)

// maxHealthyLag is how many entries a member may lack.
const maxHealthyLag = 10_000

// archiveGrace is by how much the archive's lag may exceed its MaxLoss without needing attention.
const archiveGrace = 25 * time.Second

// certificateNotice is the longest time before its expiry for which a certificate needs attention.
const certificateNotice = 7 * 24 * time.Hour

// findings is what the verdict needs to know besides the Status.
type findings struct {
	leader         consensus.LeaderReport // which may be this member
	leaderless     time.Duration          // since the last contact with a leader, or since Open
	committed      bool                   // this member has applied a command of the current term
	certificateDue bool
	archiveLate    bool
}

func unavailable(format string, args ...any) Health {
	return Health{State: Unavailable, Reason: fmt.Sprintf(format, args...), Advice: investigate}
}

func degraded(format string, args ...any) Health {
	return Health{State: Degraded, Reason: fmt.Sprintf(format, args...), Advice: investigate}
}

// verdict judges a member. The worst problem comes first.
func verdict(s *Status, f findings, timeout time.Duration) Health {
	leader := f.leader
	delay := leader.Delay.Round(100 * time.Millisecond)
	switch {
	case s.Err != nil:
		return unavailable("member %s has stopped: %v", s.ID, s.Err).because(CauseStopped, s)
	case s.Repair.Refusal != nil:
		return unavailable("member %s cannot use its state until it has been repaired: %v", s.ID, s.Repair.Refusal).because(CauseDamage, s)
	case s.LeaderID == "":
		return leaderless(s, f.leaderless, timeout)
	case leader.Err != nil:
		return unavailable("member %s cannot reach the leader %s", s.ID, s.LeaderID).because(CauseUnreachable, s)
	case leader.Delay >= stuckWrites*timeout:
		return unavailable("writes have been held up for %v", delay).because(CauseSlow, s)
	case s.Scrub.Damage != nil:
		return degraded("member %s has damaged files: %v", s.ID, s.Scrub.Damage).because(CauseDamage, s)
	case s.Comparison.Difference != nil:
		return degraded("%v", s.Comparison.Difference).because(CauseDifference, s)
	case s.Comparison.Others != "":
		return degraded("%s", s.Comparison.Others).because(CauseMember, s)
	case s.QuotaExceeded:
		return degraded("writes that need space are refused").because(CauseQuota, s)
	case s.Disk != "ok":
		return degraded("the disk of member %s is %s", s.ID, s.Disk).because(CauseDisk, s)
	case leader.Delay >= slowWrites*timeout:
		return degraded("writes are held up for %v", delay).because(CauseSlow, s)
	case leader.Problem != "":
		return degraded("%s", leader.Problem).because(CauseMember, s)
	case !s.MayVote, s.CommitIndex > s.AppliedIndex+maxHealthyLag:
		return degraded("member %s is catching up", s.ID).because(CauseCatchingUp, s)
	case !f.committed:
		return degraded("member %s has not seen the leader %s commit a write yet", s.ID, s.LeaderID).because(CauseElection, s)
	case f.archiveLate && s.Archive.Err != nil:
		return degraded("the archive lacks the last %v: %v", s.Archive.Lag.Round(time.Second), s.Archive.Err).because(CauseArchive, s)
	case f.archiveLate:
		return degraded("the archive lacks the last %v", s.Archive.Lag.Round(time.Second)).because(CauseArchive, s)
	case len(s.Failing) > 0:
		return degraded("on member %s: %s: %v", s.ID, s.Failing[0].What, s.Failing[0].Err).because(CauseFailing, s)
	case f.certificateDue:
		return degraded("the certificate of member %s expires at %s", s.ID, s.CertificateExpires.UTC().Format(time.RFC3339)).because(CauseCertificate, s)
	}
	return Health{State: Healthy}
}

// leaderless judges a member that has known no leader for the time lost.
func leaderless(s *Status, lost, timeout time.Duration) Health {
	voters, down := s.voters()
	up, quorum := voters-len(down), voters/2+1
	switch e := s.LastElection; {
	case len(s.Members) == 0:
		return unavailable("member %s is waiting to be added to its cluster", s.ID).because(CauseNotJoined, s)
	case e.Planned && e.LeaderID == "" && time.Since(e.At) < longTransfer*timeout: // calls wait for the next leader
		return degraded("leadership is being transferred").because(CauseElection, s)
	case lost < longElection*timeout:
		return unavailable("member %s knows no leader at the moment", s.ID).because(CauseElection, s)
	case up < quorum:
		return unavailable("%d of %d voters answer, and %d are needed", up, voters, quorum).because(CauseNoQuorum, s)
	}
	return unavailable("%d of %d voters answer, but none was elected", up, voters).because(CauseNoLeader, s)
}

// voters returns the number of voters, and those that are down.
func (s *Status) voters() (n int, down []string) {
	for _, m := range s.Members {
		if m.Nonvoter {
			continue
		}
		if n++; m.Down {
			down = append(down, m.ID)
		}
	}
	return n, down
}

// judge adds the verdict, and which members are down, to a Status that is complete otherwise.
func (db *DB) judge(s *Status) {
	due := db.certificateDue.Load()
	f := findings{leader: db.node.LeaderReport(), leaderless: min(time.Since(s.LastContact), time.Since(db.began)),
		committed: db.state.State().CommandTerm >= s.Term, certificateDue: due != nil && time.Now().After(*due)}
	f.archiveLate = s.Archive.Lag > db.cfg.Archive.MaxLoss+archiveGrace
	if s.Role == "leader" {
		f.leader = consensus.LeaderReport{Condition: db.condition()}
	}
	for i := range s.Members {
		if m := &s.Members[i]; m.ID != s.ID && s.Err == nil {
			m.Down = s.LeaderID == "" && m.LastError != nil || s.LeaderID != "" && slices.Contains(f.leader.Down, m.ID)
		}
	}
	s.Health = verdict(s, f, db.cfg.ElectionTimeout)
	if s.Health.Cause == CauseNotJoined && (db.cfg.Secret != "" || db.cfg.waits()) { // it may need no operator to add it
		s.Health.Reason = fmt.Sprintf("member %s belongs to no cluster yet: %v", s.ID, db.noLeader())
		s.Health.Advice = "start all members with the same list and credentials, and correct what keeps this one from founding or joining their cluster"
	}
}

// condition returns this member's answer to a probe.
func (db *DB) condition() transport.Condition {
	c := db.node.Condition()
	if _, _, self := db.node.Leader(); !self {
		return c
	}
	c.Problem, c.Down = db.followers()
	if c.Sending > 0 {
		c.Problem = cmp.Or(c.Problem, "large writes are held up by the network")
	} else if db.node.SlowCommits() {
		c.Problem = cmp.Or(c.Problem, "writes are slow to commit")
	}
	if db.scrubStatus().Damage != nil {
		c.Problem = fmt.Sprintf("the leader %s has damaged files", db.cfg.ID)
	}
	return c
}

// followers returns the worst problem of the leader's followers, and those that do not answer it.
func (db *DB) followers() (problem string, down []string) {
	last, timeout, lagging := db.node.Raft().LastIndex(), db.cfg.ElectionTimeout, ""
	for _, m := range db.node.Configuration().Servers {
		id, p := string(m.ID), db.group.Peer(string(m.ID))
		// A new leader gives its followers time, except those that have already failed, such as its predecessor.
		failed := p.Matched == 0 && p.Err != nil && !p.Contact.IsZero() && time.Since(p.Contact) > timeout
		switch {
		case id == db.cfg.ID:
		case failed, time.Since(p.Followed) > silentFollower*timeout:
			problem = cmp.Or(problem, fmt.Sprintf("member %s does not follow the leader", id))
			if failed || time.Since(p.Contact) > silentFollower*timeout {
				down = append(down, id)
			}
		case p.Matched > 0 && p.Matched+maxHealthyLag < last:
			lagging = fmt.Sprintf("member %s is catching up", id)
		}
	}
	return cmp.Or(problem, lagging), down
}

// HealthHandler returns a handler for the probes of Kubernetes and of load balancers. /livez fails
// with 503 once the store has stopped, so that the process is restarted. /readyz fails while
// Status.Health is Unavailable. The body is the verdict, which names members but contains no data.
func (db *DB) HealthHandler() http.Handler {
	probe := func(passes func(*Status) bool) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			s := db.Status()
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			w.Header().Set("X-Content-Type-Options", "nosniff")
			if !passes(&s) {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			fmt.Fprintln(w, s.Health)
		}
	}
	mux := http.NewServeMux()
	mux.Handle("GET /livez", probe(func(s *Status) bool { return s.Err == nil }))
	mux.Handle("GET /readyz", probe(func(s *Status) bool { return s.Health.State != Unavailable }))
	return mux
}

func (h Health) String() string {
	if h.Reason == "" {
		return string(h.State)
	}
	return string(h.State) + ": " + h.Reason
}
