package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// outage logs an error while there is no leader.
type outage struct {
	g      *Group
	logged time.Time // when the error was last logged; zero if there has been a leader since
}

const (
	// outageAfter is the number of election timeouts after which a missing leader is logged as an
	// error. A failed leader is usually replaced before that.
	outageAfter = 4
	// outageEvery is how often the error is repeated.
	outageEvery = 10 * time.Second
)

// report is called several times per election timeout. lost is how long there has been no leader,
// or 0 if there is one.
func (o *outage) report(lost time.Duration) {
	switch {
	case lost == 0 && !o.logged.IsZero():
		id, _, _ := o.g.cfg.Node.Leader()
		o.g.cfg.Logger.Info("the cluster has a leader again", "leader", id)
		o.logged = time.Time{}
	case lost < outageAfter*o.g.cfg.ElectionTimeout || time.Since(o.logged) < outageEvery:
	default:
		voters := o.g.cfg.Node.Voters()
		if len(voters) == 0 {
			return // this member has not joined a cluster yet, and the reason is logged elsewhere
		}
		o.logged = time.Now()
		needed, missing := len(voters)/2+1, o.missing(voters)
		msg := "no leader: reads and writes fail"
		if len(voters)-len(missing) < needed {
			msg = "this member cannot reach a quorum: its reads and writes fail"
		}
		o.g.cfg.Logger.Error(msg, "for", lost.Round(time.Second), "voters", len(voters), "needed", needed, "unreachable", strings.Join(missing, "; "))
	}
}

// missing returns the voters that this member cannot reach, together with the errors.
func (o *outage) missing(voters []raft.Server) (out []string) {
	for _, v := range voters {
		if n := o.g.peers.get(string(v.ID)); string(v.ID) != o.g.cfg.ID && n.err != nil {
			out = append(out, fmt.Sprintf("%s at %s: %v", v.ID, v.Address, n.err))
		}
	}
	slices.Sort(out)
	return out
}
