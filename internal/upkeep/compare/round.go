package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport/peerpb"
)

var subjects = []peerpb.Subject{peerpb.Subject_SUBJECT_CHAIN, peerpb.Subject_SUBJECT_ITEMS, peerpb.Subject_SUBJECT_LEASES}

// answer is one member's part in a round.
type answer struct {
	kv.Member
	hash    string // "" if it could not take part
	unknown error
	problem string
}

// round is the result of asking all members for one hash.
type round struct {
	slice    store.Slice   // this member's, if the subject is items
	took     time.Duration // how long this member needed for its hash
	absent   []string      // the members that could not take part
	unknown  string        // why the first of them could not; "" if all took part
	others   []string      // the members whose hashes differ from this member's
	majority []string      // the members that agree, if they are enough to overrule the others
	finding  error         // the difference, or the damage that has kept this member from taking part
	problem  string        // what another member has reported about itself
}

func (r *round) differs() bool { return len(r.others) > 0 }

func (r *round) agreed() bool { return r.unknown == "" && !r.differs() }

// ask sends a request to all members except the absent ones.
func (c *Comparer) ask(ctx context.Context, req *peerpb.CompareRequest, absent []string) *round {
	members := c.cfg.Members()
	if !slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == c.cfg.ID }) {
		return &round{absent: []string{c.cfg.ID}, unknown: "this member has not joined yet"}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeouts(answerWithin))
	defer cancel()
	answers := make([]answer, len(members))
	var slice store.Slice
	var took time.Duration
	var wg sync.WaitGroup
	for i, m := range members {
		a := &answers[i]
		switch a.Member = m; {
		case slices.Contains(absent, m.ID):
			a.unknown = errors.New("it has missed an earlier slice")
		case m.ID == c.cfg.ID:
			wg.Go(func() {
				defer func(began time.Time) { took = time.Since(began) }(time.Now())
				var hash []byte
				if hash, slice, a.unknown = c.hash(ctx, req); a.unknown == nil {
					a.hash = string(hash)
				}
			})
		default:
			wg.Go(func() { a.hear(c.cfg.Ask(ctx, m.ID, m.Addr, req)) })
		}
	}
	wg.Wait()
	r := tally(c.cfg.ID, describe(req), answers)
	r.slice, r.took = slice, took
	return r
}

func (a *answer) hear(resp *peerpb.CompareResponse, err error) {
	switch a.problem = resp.GetProblem(); {
	case err != nil:
		a.unknown = err
	case resp.GetUnknown() != "" || len(resp.GetHash()) == 0:
		a.unknown = errors.New(cmp.Or(resp.GetUnknown(), "it has sent no hash"))
	default:
		a.hash = string(resp.GetHash())
	}
}

// describe names the subject of a request. It leaves out the key, because the verdict must not reveal data.
func describe(req *peerpb.CompareRequest) string {
	switch req.GetSubject() {
	case peerpb.Subject_SUBJECT_ITEMS:
		return fmt.Sprintf("the items at revision %d", req.GetRevision())
	case peerpb.Subject_SUBJECT_LEASES:
		return fmt.Sprintf("the leases at entry %d", req.GetIndex())
	}
	return fmt.Sprintf("the effects of the log up to entry %d", req.GetIndex())
}

// tally compares the answers from the point of view of member self. Members overrule the others if they are at
// least two, and include a majority of the voters.
func tally(self, subject string, answers []answer) *round {
	r, own, voters := &round{}, "", 0
	for _, a := range answers {
		if !a.Nonvoter {
			voters++
		}
		if a.problem != "" && r.problem == "" {
			r.problem = fmt.Sprintf("member %s reports: %s", a.ID, a.problem)
		}
		if a.hash == "" {
			r.absent = append(r.absent, a.ID)
			r.unknown = cmp.Or(r.unknown, fmt.Sprintf("member %s: %v", a.ID, a.unknown))
		}
		if a.ID == self {
			if own = a.hash; errors.Is(a.unknown, kv.ErrCorrupt) {
				r.finding = a.unknown
			}
		}
	}
	if own == "" {
		return r
	}
	for _, a := range answers {
		if a.hash == "" {
			continue
		}
		if a.hash != own {
			r.others = append(r.others, a.ID)
		}
		if ids, votes := agreeing(answers, a.hash); len(ids) >= 2 && votes > voters/2 {
			r.majority = ids
		}
	}
	switch wrong := strings.Join(r.others, ", "); {
	case !r.differs():
	case r.majority == nil:
		r.finding = fmt.Errorf("%w: %s differ between member %s and %s, and no majority agrees", kv.ErrCorrupt, subject, self, wrong)
	case slices.Contains(r.majority, self):
		r.finding = fmt.Errorf("%w: %s differ between member %s and the majority", kv.ErrCorrupt, subject, wrong)
	default:
		r.finding = fmt.Errorf("%w: %s differ between member %s and the majority", kv.ErrCorrupt, subject, self)
	}
	return r
}

// agreeing returns the members that have answered with hash, and how many of them are voters.
func agreeing(answers []answer, hash string) (ids []string, voters int) {
	for _, a := range answers {
		if a.hash == hash {
			if ids = append(ids, a.ID); !a.Nonvoter {
				voters++
			}
		}
	}
	return ids, voters
}

// maxText limits a reason in a response.
const maxText = 500

func text(err error) string {
	if err == nil {
		return ""
	}
	s := err.Error()
	return strings.ToValidUTF8(s[:min(len(s), maxText)], "\uFFFD")
}
