package health

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/dial"
)

const (
	// outageEvery is how often the error is repeated.
	outageEvery = 10 * time.Second
)

// LogOutages logs an error while the member knows no leader, until ctx is done.
func LogOutages(ctx context.Context, m Member, timeout time.Duration, log *slog.Logger) {
	var lost, due time.Time // zero while there is a leader
	logged := false
	joined := false // whether the member belonged to a cluster at the time lost
	for ctx.Err() == nil {
		leader, changed := m.Leader()
		var next <-chan time.Time
		switch {
		case leader != "":
			if logged {
				log.Info("the cluster has a leader again", "leader", leader)
			}
			lost, logged = time.Time{}, false
		case lost.IsZero(), !joined: // waiting for the other members of a new cluster is no outage
			joined = len(m.Facts().Members) > 0
			lost = time.Now()
			due = lost.Add(timeouts.Outage.Of(timeout))
		case !time.Now().Before(due):
			logged = logOutage(m.Facts(), time.Since(lost), log) || logged
			due = time.Now().Add(outageEvery)
		}
		if leader == "" {
			next = time.After(time.Until(due))
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-next:
		}
	}
}

// logOutage returns false for a member that belongs to no cluster, because that is logged
// elsewhere.
func logOutage(f *Facts, lost time.Duration, log *slog.Logger) bool {
	v := f.voters()
	if v.All == 0 {
		return false
	}
	var missing []string
	for i := range f.Members {
		if p := &f.Members[i]; p.Voter && f.Down(p) {
			missing = append(missing, fmt.Sprintf("%s at %s: %v", p.ID, p.Addr, dial.PlainCause(p.Err)))
		}
	}
	slices.Sort(missing)
	msg := "no leader: reads and writes fail"
	if !v.HasQuorum() {
		msg = "this member cannot reach a quorum: its reads and writes fail"
	}
	log.Error(msg, "for", lost.Round(time.Second), "voters", v.All, "needed", v.Quorum(), "unreachable", strings.Join(missing, "; "))
	return true
}
