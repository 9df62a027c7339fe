package replkv

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"github.com/replkv/replkv/internal/consensus"
	"github.com/replkv/replkv/transport"
)

// HealthState is a verdict on a member and its cluster.
type HealthState string

const (
	// Healthy means that a write through this member can commit in normal time, that all members
	// follow the leader, and that no damage is known on this member or the leader.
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
}

// These limits are in election timeouts.
const (
	slowWrites  = 1
	stuckWrites = 3
	// silentFollower is how long a follower may go without accepting an append. The leader sends one
	// every one to two heartbeat intervals, also if nothing is written.
	silentFollower = 3
)

// maxHealthyLag is how many entries a member may lack.
const maxHealthyLag = 10_000

// verdict judges a member by its status and by what it knows about the leader, which may be itself.
func verdict(s *Status, leader consensus.LeaderReport, timeout time.Duration) Health {
	unavailable := func(format string, args ...any) Health { return Health{Unavailable, fmt.Sprintf(format, args...)} }
	degraded := func(format string, args ...any) Health { return Health{Degraded, fmt.Sprintf(format, args...)} }
	delay := leader.Delay.Round(100 * time.Millisecond)
	switch {
	case s.Err != nil:
		return unavailable("member %s has stopped: %v", s.ID, s.Err)
	case s.LeaderID == "":
		return unavailable("member %s knows no leader", s.ID)
	case leader.Err != nil:
		return unavailable("member %s cannot reach the leader %s", s.ID, s.LeaderID)
	case leader.Delay >= stuckWrites*timeout:
		return unavailable("writes have been held up for %v", delay)
	case s.Scrub.Damage != nil:
		return degraded("member %s has damaged files: %v", s.ID, s.Scrub.Damage)
	case s.QuotaExceeded:
		return degraded("writes that need space are refused")
	case leader.Delay >= slowWrites*timeout:
		return degraded("writes are held up for %v", delay)
	case s.Disk != "ok":
		return degraded("the disk of member %s is %s", s.ID, s.Disk)
	case leader.Problem != "":
		return degraded("%s", leader.Problem)
	case !s.MayVote, s.CommitIndex > s.AppliedIndex+maxHealthyLag:
		return degraded("member %s is catching up", s.ID)
	}
	return Health{State: Healthy}
}

// health returns the verdict for a Status that is complete otherwise.
func (db *DB) health(s *Status) Health {
	leader := db.node.LeaderReport()
	if s.Role == "leader" {
		leader = consensus.LeaderReport{Condition: db.condition()}
	}
	return verdict(s, leader, db.cfg.ElectionTimeout)
}

// condition returns this member's answer to a probe.
func (db *DB) condition() transport.Condition {
	c := db.node.Condition()
	if _, _, self := db.node.Leader(); !self {
		return c
	}
	if db.scrubber.Status().Damage != nil {
		c.Problem = fmt.Sprintf("the leader %s has damaged files", db.cfg.ID)
		return c
	}
	last := db.node.Raft().LastIndex()
	for _, m := range db.node.Configuration().Servers {
		switch p := db.group.Peer(string(m.ID)); {
		case string(m.ID) == db.cfg.ID:
		case time.Since(p.Followed) > silentFollower*db.cfg.ElectionTimeout:
			c.Problem = fmt.Sprintf("member %s does not follow the leader", m.ID)
			return c
		case p.Matched > 0 && p.Matched+maxHealthyLag < last:
			c.Problem = cmp.Or(c.Problem, fmt.Sprintf("member %s is catching up", m.ID))
		}
	}
	return c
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
