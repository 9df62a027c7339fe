package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
)

// Leading is what only a leader knows.
type Leading struct {
	Now             time.Time
	ElectionTimeout time.Duration // with the allowance of a busy process

	ID          string
	Members     []Peer
	LastIndex   uint64
	Damaged     bool
	Sending     bool // large entries on their way hold up its commits
	SlowCommits bool
	Wanted      int    // how many voters it keeps by itself, or 0
	CrowdedZone string // see place.CrowdedZone
}

// fewVoters begins the problem of a cluster that has fewer voters than it wants.
const fewVoters = "too few members vote"

// oneZone begins the problem of a cluster that would not survive the loss of a zone, although it could.
const oneZone = "one zone holds a majority of the votes"

// Report returns the worst problem that the leader tells its followers, and the members that do not answer it.
func (l *Leading) Report() (problem string, down []string) {
	timeout, lagging, voters := l.ElectionTimeout, "", 0
	for i := range l.Members {
		p := &l.Members[i]
		if p.Voter {
			voters++
		}
		// A new leader gives its followers time, except those that have already failed, such as its predecessor.
		failed := p.Matched == 0 && p.Err != nil && !p.Contact.IsZero() && l.Now.Sub(p.Contact) > timeout
		switch {
		case p.ID == l.ID, p.Full && l.Now.Sub(p.Contact) <= timeouts.SilentFollower.Of(timeout):
		case failed, l.Now.Sub(p.Followed) > timeouts.SilentFollower.Of(timeout):
			text := fmt.Sprintf("member %s does not follow the leader", p.ID)
			why, silent := p.Fault(l.Now, timeout).text(), failed || l.Now.Sub(p.Contact) > timeouts.SilentFollower.Of(timeout)
			if why != "" {
				text += ": " + why
			}
			if retired := l.Wanted > 0 && p.Spare && silent && why == ""; !retired { // every rollout leaves such spares for a while
				problem = cmp.Or(problem, text)
			}
			if silent {
				down = append(down, p.ID)
			}
		case p.Matched > 0 && p.Matched+maxLag < l.LastIndex:
			lagging = fmt.Sprintf("member %s is catching up", p.ID)
		}
	}
	if voters < l.Wanted {
		problem = cmp.Or(problem, fmt.Sprintf("%s: %d of %d", fewVoters, voters, l.Wanted))
	}
	if l.CrowdedZone != "" {
		problem = cmp.Or(problem, fmt.Sprintf("%s: %q", oneZone, l.CrowdedZone))
	}
	room := l.roomProblem(down)
	switch problem = cmp.Or(problem, lagging); {
	case room != "":
		problem = room
	case l.Damaged:
		problem = fmt.Sprintf("the leader %s has damaged files", l.ID)
	case l.Sending:
		problem = cmp.Or(problem, "large writes are held up by the network")
	case l.SlowCommits:
		problem = cmp.Or(problem, "writes are slow to commit")
	}
	return problem, down
}
