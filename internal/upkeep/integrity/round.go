package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file asks all members for one hash, and counts the answers.

// answer is one member's part in a round.
type answer struct {
	condition.Peer
	hashed
	unknown error  // why it has no hash
	problem string // what it reports about itself
	idle    bool   // it had no callers when it answered
}

// damaged reports whether the member has no hash although it takes part in comparisons.
func (a *answer) damaged() bool { return a.unknown != nil && a.Grade == condition.Damaged }

// round is the result of asking all members for one hash.
type round struct {
	req     *peerpb.CompareRequest
	answers []answer
	own     answer            // this member's
	votes   []condition.Vote  // of the answers, in the same order
	dispute condition.Dispute // the latest one that the members knew of when they answered
	took    time.Duration     // how long this member needed for its hash

	absent   []string // the members that have no hash
	unknown  string   // why the first of them has none; "" if all have one
	majority []string // the members that agree, if they are enough to outvote the others
	// others are the members that differ from this one. If damage has kept it from taking part,
	// they are those that differ from the majority, or all if there is none.
	others     []string
	difference error  // set if others is
	finding    string // the text of difference, without that of kv.ErrCorrupt
	problem    string // what another member has reported about itself
}

func (r *round) agreed() bool { return r.unknown == "" && r.difference == nil }

func (r *round) peers() (all []condition.Peer) {
	for _, a := range r.answers {
		all = append(all, a.Peer)
	}
	return all
}

// silentNonvoters returns the non-voters that have not answered at all, such as replicas that a
// rollout has stopped.
func (r *round) silentNonvoters() (ids []string) {
	for _, a := range r.answers {
		if a.Nonvoter && a.Err != nil {
			ids = append(ids, a.ID)
		}
	}
	return ids
}

// idle reports whether none of the members that have hashed something has callers.
func (r *round) idle() bool {
	return !slices.ContainsFunc(r.answers, func(a answer) bool { return a.unknown == nil && !a.idle })
}

// ownDamage returns the damage or the refusal that has kept this member from taking part, or nil.
func (r *round) ownDamage() error {
	if errors.Is(r.own.unknown, kv.ErrCorrupt) {
		return r.own.unknown
	}
	return nil
}

// outvoted reports whether this member differs from a majority.
func (r *round) outvoted() bool {
	return r.own.unknown == nil && r.majority != nil && !slices.Contains(r.majority, r.own.ID)
}

// next returns where the first answer that says so continues, beginning with this member's.
func (r *round) next() (key string, last, ok bool) {
	for _, a := range append([]answer{r.own}, r.answers...) {
		if a.unknown == nil && (a.next != "" || a.last) {
			return a.next, a.last, true
		}
	}
	return "", false, false
}

var errSkipped = errors.New("it has missed an earlier part of the comparison")

// timePerLease is about twenty times what it takes to hash the rows of a lease.
const timePerLease = 20 * time.Microsecond

// timeToAnswer returns how long another member may take. All leases are hashed in one step, and
// those on disk have no limit.
func (c *comparer) timeToAnswer(req *peerpb.CompareRequest) time.Duration {
	limit := c.cfg.allows(timeouts.AnswerHash)
	if req.GetSubject() == peerpb.Subject_SUBJECT_LEASES {
		limit += time.Duration(c.cfg.Dir.State.LeaseCount()) * timePerLease
	}
	return limit
}

// ask sends a request to all members except those in skip.
func (c *comparer) ask(ctx context.Context, req *peerpb.CompareRequest, skip []string) *round {
	members := c.cfg.Peers.Members()
	if !slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == c.cfg.ID }) {
		err := errors.New("this member has not joined yet")
		return &round{req: req, own: answer{unknown: err}, absent: []string{c.cfg.ID}, unknown: err.Error()}
	}
	ofPeers, cancel := context.WithTimeout(ctx, c.timeToAnswer(req))
	defer cancel()
	var took time.Duration
	answers := wait.All(members, func(m kv.Member) answer {
		a := answer{Peer: condition.Peer{Member: m}}
		switch {
		case slices.Contains(skip, m.ID):
			a.Err, a.unknown = errSkipped, errSkipped
		case m.ID == c.cfg.ID:
			began := time.Now()
			a.Sources, a.Recorded = c.cfg.Dir.Sources(), c.cfg.Dir.Dispute()
			a.hashed, a.unknown = c.hash(ctx, req)
			a.Grade, _ = c.cfg.Dir.Grade()
			took, a.idle = time.Since(began), c.cfg.Demand.Idle()
		default:
			a.record(c.cfg.Peers.Compare(ofPeers, m, req))
		}
		return a
	})
	r := tally(c.cfg.ID, req, answers)
	r.took = took
	_ = c.learn(r.dispute) // the failure is in the status
	return r
}

func (a *answer) record(resp *peerpb.CompareResponse, err error) {
	a.Err, a.unknown = err, err
	if err != nil {
		return
	}
	a.Condition = condition.Decode(resp)
	a.problem = resp.GetProblem()
	a.idle = resp.GetIdle()
	if resp.GetUnknown() != "" || len(resp.GetHash()) == 0 {
		a.unknown = errors.New(cmp.Or(resp.GetUnknown(), "it has sent no hash"))
		return
	}
	a.hashed = hashed{sum: string(resp.GetHash()), next: string(resp.GetNext()), last: resp.GetLast()}
}

// describe names the subject of a request. It leaves out the key, because the verdict must not
// reveal data.
func describe(req *peerpb.CompareRequest) string {
	switch req.GetSubject() {
	case peerpb.Subject_SUBJECT_ITEMS, peerpb.Subject_SUBJECT_RANGE:
		return fmt.Sprintf("the items at revision %d", req.GetRevision())
	case peerpb.Subject_SUBJECT_LEASES:
		return fmt.Sprintf("the leases at entry %d", req.GetIndex())
	}
	return fmt.Sprintf("the effects of the log up to entry %d", req.GetIndex())
}

// tally compares the answers from the point of view of member self.
func tally(self string, req *peerpb.CompareRequest, answers []answer) *round {
	r := &round{req: req, answers: answers}
	var cast []condition.Vote
	for _, a := range answers {
		r.dispute = r.dispute.Merge(a.Recorded)
		if a.problem != "" && r.problem == "" {
			r.problem = fmt.Sprintf("member %s reports: %s", a.ID, a.problem)
		}
		if a.ID == self {
			r.own = a
		}
		v := condition.Vote{ID: a.ID, Nonvoter: a.Nonvoter, Sources: a.Sources}
		if a.unknown != nil {
			r.absent = append(r.absent, a.ID)
			r.unknown = cmp.Or(r.unknown, fmt.Sprintf("member %s: %v", a.ID, a.unknown))
		} else {
			v.Hash = a.sum
			cast = append(cast, v)
		}
		r.votes = append(r.votes, v)
	}
	if r.own.unknown != nil && !r.own.damaged() {
		return r
	}
	r.majority = r.dispute.Majority(r.votes)
	if !slices.ContainsFunc(cast, func(v condition.Vote) bool { return v.Hash != cast[0].Hash }) {
		return r
	}
	for _, v := range cast {
		if (r.own.unknown == nil && v.Hash != r.own.sum) || (r.own.unknown != nil && !slices.Contains(r.majority, v.ID)) {
			r.others = append(r.others, v.ID)
		}
	}
	switch subject, others := describe(req), strings.Join(r.others, ", "); {
	case r.outvoted():
		r.finding = fmt.Sprintf("%s differ between member %s and the majority", subject, self)
	case r.majority != nil:
		r.finding = fmt.Sprintf("%s differ between member %s and the majority", subject, others)
	case r.own.unknown != nil:
		r.finding = fmt.Sprintf("%s differ between the members %s, and no majority agrees", subject, others)
	default:
		r.finding = fmt.Sprintf("%s differ between member %s and %s, and no majority agrees", subject, self, others)
	}
	r.difference = fmt.Errorf("%w: %s", kv.ErrCorrupt, r.finding)
	return r
}

// undecided reports whether a smaller part of the items might get the vote of a damaged member, and
// needs it.
func (r *round) undecided() bool {
	return r.majority == nil && len(r.absent) < len(r.answers) &&
		(r.own.damaged() || (r.difference != nil && slices.ContainsFunc(r.answers, func(a answer) bool { return a.damaged() })))
}
