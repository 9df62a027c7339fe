package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
)

// Quiesce waits until the members that are up have caught up with the leader, and have finished the
// background work that earlier calls have caused. They must all be able to reach each other.
func (c *Cluster) Quiesce() error {
	if err := c.Ready(); err != nil {
		return err
	}
	// The members are examined one after another, and one's work can cause more for another. So two
	// rounds in a row must find nothing, at the same entry.
	var busy string
	var idleAt uint64
	err := c.Await(c.Timeout(), func() bool {
		before := idleAt
		idleAt, busy = c.idle()
		return busy == "" && idleAt == before
	})
	if err != nil {
		if busy == "" {
			busy = "writes keep arriving"
		}
		return fmt.Errorf("the cluster did not come to rest: %s: %w", busy, err)
	}
	return nil
}

// idle returns the index that all members have applied, or else what keeps the cluster busy.
func (c *Cluster) idle() (index uint64, busy string) {
	leader, ok := c.LeaderNow()
	if !ok {
		return 0, "there is no leader"
	}
	up := c.Up()
	lead := c.DB(leader).Status()
	in := hook.Inspect(c.DB(leader))
	complete := true // a new cluster raises its format only while all members answer
	for _, m := range lead.Members {
		complete = complete && slices.ContainsFunc(up, func(i int) bool { return c.Members[i].ID == m.ID })
	}
	switch {
	case complete && in.Bootstrapping():
		return 0, "the format has not been raised"
	case lead.CommitIndex < lead.LastLogIndex:
		return 0, "an entry has not been committed"
	case lead.Archive.Enabled && (!lead.Archive.Uploading || lead.Archive.Lag > 0):
		return 0, fmt.Sprintf("the archive has not caught up: %+v", lead.Archive)
	}
	for _, i := range up {
		if busy := memberBusy(c.DB(i), &lead, in); busy != "" {
			return 0, fmt.Sprintf("member %d %s", i, busy)
		}
	}
	return lead.AppliedIndex, ""
}

// memberBusy returns what a member has yet to do, or "". lead and leader describe its leader.
func memberBusy(db *replkv.DB, lead *replkv.Status, leader hook.Insides) string {
	s := db.Status()
	switch {
	case s.Term != lead.Term || s.LastLogIndex != lead.LastLogIndex || s.AppliedIndex != lead.AppliedIndex:
		return "has not caught up"
	case !leader.Knows(db):
		return "has not announced its start"
	case leader.Promotes(s.ID):
		return "has not been promoted"
	case leader.Pins(s.ID):
		return "keeps the leader from truncating its log"
	case s.Repair.Running:
		return "is being repaired"
	}
	return hook.Inspect(db).Busy()
}

// Lead makes member i the leader, and waits until all members that are up follow it.
func (c *Cluster) Lead(i int) error {
	m := c.At(i)
	switch {
	case m.Out:
		return fmt.Errorf("member %d was removed", i)
	case m.Down:
		return fmt.Errorf("member %d is not up", i)
	}
	if err := c.Ready(); err != nil {
		return err
	}
	if err := c.Await(c.Timeout(), func() bool {
		leader, ok := c.LeaderNow()
		return ok && !hook.Inspect(c.DB(leader)).Promotes(m.ID)
	}); err != nil {
		return fmt.Errorf("member %d has not been promoted: %w", i, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout())
	defer cancel()
	// raft gives up on a transfer after an election timeout, and another member may win the
	// election.
	for ctx.Err() == nil {
		if err := c.DB(i).TransferLeadership(ctx, m.ID); err != nil && replkv.OutcomeOf(err) != replkv.OutcomeUnknown {
			return err
		}
		if err := c.Ready(); err != nil {
			return err
		}
		if leader, ok := c.LeaderNow(); ok && leader == i {
			return nil
		}
		pause(minPause)
	}
	return fmt.Errorf("member %d did not become the leader within %v", i, c.Timeout())
}
