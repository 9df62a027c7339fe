package integrity

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file compares the items and the leases. That reveals data that has changed after it was
// written.

// itemCost is how many bytes an item counts for in a scrub, besides its own. It costs a random read
// on every member.
const itemCost = 2 << 10

// While a store makes more than busyRevisions changes per second, a pause after each slice lasts
// busyPause times as long as its hash took, but at most maxPause. The values of a busy store
// are rarely cached or close together.
const (
	busyRevisions = 2000
	busyPause     = 40
	maxPause      = 10 * time.Second
)

// sliceAttempts covers revisions that are compacted before a member reads them.
const sliceAttempts = 3

// maxNarrowings limits the rounds that one comparison spends on the parts of slices. A damaged key
// takes up to 20.
const maxNarrowings = 4096

// purpose is what a comparison of the data is made for.
type purpose uint8

const (
	toVerify purpose = iota
	toRepair         // a repair is waiting, so it compares as much as it can, and does so faster
	toAccept         // an operator ends the dispute if it passes
)

// data compares the chains, all items and all leases, and returns the members that have hashed all
// items. It returns kv.ErrCorrupt if members differ. If a member could not take part, it returns
// nil, and the status says why.
//
// Unless a repair is waiting, it also returns kv.ErrCorrupt if this member cannot read its data, or
// if a dispute stays open.
func (c *comparer) data(ctx context.Context, why purpose) (answered []string, err error) {
	select {
	case c.busy <- struct{}{}:
		defer c.busy.Unlock()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	const chainsStep, itemsStep = 0, 1
	forRepair, generation := why == toRepair, c.cfg.FSM.Generation()
	var result *agreement
	var skip []string // each request to them might take until its timeout
	for i, step := range []func(context.Context) *round{
		c.compareChains,
		func(ctx context.Context) *round {
			return c.compareItems(ctx, &itemWalk{pastDamage: forRepair, urgent: forRepair, counts: true, skip: skip})
		},
		func(ctx context.Context) *round { return c.compareLeases(ctx, skip) },
	} {
		r := step(ctx)
		if err := cmp.Or(context.Cause(ctx), r.difference, c.unfit(forRepair, r)); err != nil {
			return nil, err
		}
		if i == chainsStep {
			result, skip = newAgreement(r), r.silentNonvoters()
		}
		result.add(r)
		for _, a := range r.answers {
			if i == itemsStep && !slices.Contains(r.absent, a.ID) {
				answered = append(answered, a.ID)
			}
		}
	}
	if forRepair {
		return answered, nil
	}
	return answered, c.agreed(ctx, generation, why, result)
}

// unfit returns why this member must end a comparison, or nil.
func (c *comparer) unfit(pastDamage bool, r *round) error {
	if pastDamage {
		return c.cfg.Dir.Require(condition.Grade.MayCompare)
	}
	return cmp.Or(r.ownDamage(), c.cfg.Dir.Require(condition.Grade.MaySend))
}

// itemWalk is a comparison of the keys from from up to at least to, or to the end if to is "".
type itemWalk struct {
	from, to   string
	pastDamage bool // go on although this member is damaged
	urgent     bool // a repair is waiting
	counts     bool // report the number of items in the status

	skip       []string // members that did not answer, so that the walk does not wait for them in each slice
	narrowings int
}

// compareItems reads each slice at the newest revision, so no history has to be kept. It stops at
// the first difference, and returns the last round with the members that were absent from any of
// them.
func (c *comparer) compareItems(ctx context.Context, w *itemWalk) *round {
	var absent []string
	var unknown string
	var items int
	majority := true
	from := w.from
	for {
		began := time.Now()
		revision := c.cfg.Dir.State.State().Revision
		generation := c.cfg.FSM.Generation()
		slice := c.askSlice(ctx, w, from)
		next, last, ok := slice.next()
		r := slice
		if ok && (w.pastDamage || r.own.unknown == nil) {
			r = c.narrow(ctx, w, slice, from, next)
		}
		if r.difference != nil {
			c.conclude(ctx, generation, r, peerpb.Subject_SUBJECT_ITEMS, from, next)
		}
		absent = append(absent, r.absent...)
		unknown = cmp.Or(unknown, r.unknown)
		majority = majority && r.majority != nil
		slices.Sort(absent)
		absent = slices.Compact(absent)
		r.absent, r.unknown = absent, unknown
		if !ok || r.difference != nil || c.unfit(w.pastDamage, r) != nil || (r.own.unknown != nil && !r.own.damaged()) {
			return r
		}
		items += slice.own.items
		if w.counts {
			c.mu.Lock()
			c.status.Items = int64(items)
			c.mu.Unlock()
		}
		if from = next; last || (w.to != "" && from >= w.to) {
			c.forget(peerpb.Subject_SUBJECT_ITEMS, absent, majority, func(d *difference) bool { return d.from >= w.from && (last || (d.to != "" && d.to <= from)) })
			return r
		}
		busy := float64(c.cfg.Dir.State.State().Revision-revision) > busyRevisions*time.Since(began).Seconds()
		c.rest(ctx, w, slice, busy)
		if ctx.Err() != nil {
			return r
		}
	}
}

// rest pauses after a slice, unless all members are idle.
func (c *comparer) rest(ctx context.Context, w *itemWalk, slice *round, busy bool) {
	if slice.idle() {
		return
	}
	if w.urgent {
		_ = c.rate.Wait(ctx, slice.own.bytes) // fails only if ctx is done
		wait.Pause(ctx, nil, slice.took)
		return
	}
	if !busy && c.cfg.Peers.FirstCheckPending() { // a rollout is waiting, and each member hashes on only one processor
		return
	}
	cost := slice.own.bytes + slice.own.items*itemCost
	if c.rate.Wait(ctx, cost) == nil && busy {
		wait.Pause(ctx, nil, min(busyPause*slice.took, maxPause))
	}
}

// askSlice runs a round about the slice that begins with from.
func (c *comparer) askSlice(ctx context.Context, w *itemWalk, from string) (r *round) {
	var silent []string
	for range sliceAttempts {
		st := c.cfg.Dir.State.State()
		r = c.ask(ctx, &peerpb.CompareRequest{Subject: peerpb.Subject_SUBJECT_ITEMS, Index: st.Index, Revision: int64(st.Revision), From: []byte(from)}, w.skip)
		silent = nil
		for _, a := range r.answers {
			if a.unknown != nil && !a.damaged() {
				silent = append(silent, a.ID)
			}
		}
		if r.difference != nil || (r.ownDamage() != nil && !r.own.damaged()) || len(silent) == len(w.skip) {
			break
		}
	}
	w.skip = silent
	return r
}

// narrow divides the keys of an undecided round, so that a damaged member can vote on those that it
// can read. It returns the first part that differs, or else r.
func (c *comparer) narrow(ctx context.Context, w *itemWalk, r *round, from, to string) *round {
	if !r.undecided() {
		return r
	}
	parts := [][2]string{{from, to}}
	if r.req.GetSubject() == peerpb.Subject_SUBJECT_RANGE {
		middle, _, ok := r.next()
		if !ok {
			return r
		}
		parts = [][2]string{{from, middle}, {middle, to}}
	}
	for _, p := range parts {
		w.narrowings++
		if w.narrowings > maxNarrowings || ctx.Err() != nil {
			break
		}
		req := sameSubject(r.req)
		req.Subject = peerpb.Subject_SUBJECT_RANGE
		req.From = []byte(p[0])
		req.To = []byte(p[1])
		if part := c.narrow(ctx, w, c.ask(ctx, req, w.skip), p[0], p[1]); part.difference != nil {
			return part
		}
	}
	return r
}

func (c *comparer) compareLeases(ctx context.Context, skip []string) *round {
	if len(c.cfg.Peers.Members()) < 2 {
		c.forget(peerpb.Subject_SUBJECT_LEASES, nil, true, func(*difference) bool { return true })
		return &round{}
	}
	limit, cancel := context.WithTimeout(ctx, c.cfg.allows(timeouts.AnswerHash))
	defer cancel()
	index, err := c.cfg.Node.Append(limit, command.HashLeases())
	if err != nil {
		err = fmt.Errorf("the leases can only be compared with a leader: %v", err)
		return &round{own: answer{unknown: err}, unknown: err.Error()}
	}
	return c.compare(ctx, &peerpb.CompareRequest{Subject: peerpb.Subject_SUBJECT_LEASES, Index: index}, skip)
}
