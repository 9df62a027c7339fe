// Package compare finds members whose states differ.
//
// Every few seconds, each member compares its hash chain with those of the others at one log index. That
// reveals an entry that has had different effects. A scrub also compares the items and the leases, which
// reveals data that has changed after it was written.
//
// Invariant: only a member itself concludes that it is wrong, from answers that it has asked for.
package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport/peerpb"
)

// Config is what a Comparer needs.
type Config struct {
	ID              string
	ElectionTimeout time.Duration
	State           *store.Store
	Members         func() []kv.Member
	// Ask sends a request to another member's Serve.
	Ask func(ctx context.Context, id, addr string, req *peerpb.CompareRequest) (*peerpb.CompareResponse, error)
	// Append commits a batch, and returns the index of its entry. WaitApplied waits for an index.
	Append      func(ctx context.Context, batch []byte) (uint64, error)
	WaitApplied func(ctx context.Context, index uint64) error
	// Pace waits until n more bytes may be read.
	Pace func(ctx context.Context, n int) error
	// Generation changes whenever the state is replaced.
	Generation func() uint64
	// Condemn is called if the state of that generation differs from the one of the agreeing members.
	Condemn func(generation uint64, agreeing []string, why error)
	// Condition returns what is wrong with this member, or nil, and whether it is fetching a state.
	Condition func() (problem error, repairing bool)
	Logger    *slog.Logger
}

// Status is described by replkv.ComparisonStatus.
type Status struct {
	Agreed, DataAgreed time.Time
	Items              int64
	Unknown            string
	Difference         error
	Others             string
}

// These times are in election timeouts.
const (
	// chainEvery is the pause between two comparisons of the chains. It is one timeout while something is wrong.
	chainEvery = 5
	// disputeEvery is the pause before items or leases without a majority are compared again.
	disputeEvery = 60
	// dataEvery is the pause before a comparison of the data that was incomplete twice is repeated.
	dataEvery = 600
	// answerWithin is how long a member may take to apply an index and to hash it.
	answerWithin = 3
)

// itemCost is how many bytes an item counts for, besides its own. It costs a random read on every member.
const itemCost = 2 << 10

// While a store makes more than busyRevisions changes per second, a pause after each slice lasts busyPause times as
// long as its hash took, but at most longestPause. The values of a busy store are rarely cached or close together.
const (
	busyRevisions = 2000
	busyPause     = 40
	longestPause  = 10 * time.Second
)

// sliceAttempts covers revisions that are compacted before a member reads them.
const sliceAttempts = 3

// Comparer compares this member's state with those of the others.
type Comparer struct {
	cfg  Config
	data chan struct{} // held while all data is being compared

	mu          sync.Mutex // guards the fields below
	status      Status     // without Unknown and Difference
	differences map[peerpb.Subject]*difference
	// chainUnknown and dataUnknown say why the latest comparison was incomplete. They are "" if it was complete.
	chainUnknown, dataUnknown string
	dataRepeated              time.Time
}

// difference is a finding that lasts until the members in question agree, or have left.
type difference struct {
	err      error
	members  []string // those that differed from this one
	from, to string   // the keys of a slice; to is "" for the last one
	disputed bool     // there was no majority
	checked  time.Time
}

// New returns a Comparer.
func New(cfg Config) *Comparer {
	return &Comparer{cfg: cfg, data: make(chan struct{}, 1), differences: map[peerpb.Subject]*difference{}, chainUnknown: "the members have not been compared yet"}
}

func (c *Comparer) timeouts(n int) time.Duration { return time.Duration(n) * c.cfg.ElectionTimeout }

// Status never waits for the disk or the network.
func (c *Comparer) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.status
	s.Unknown = cmp.Or(c.chainUnknown, c.dataUnknown)
	for _, subject := range subjects {
		if d := c.differences[subject]; d != nil && s.Difference == nil {
			s.Difference = d.err
		}
	}
	return s
}

// Dispute returns a difference for which there is no majority, or nil.
func (c *Comparer) Dispute() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, subject := range subjects {
		if d := c.differences[subject]; d != nil && d.disputed {
			return d.err
		}
	}
	return nil
}

// Run compares the chains, and follows up on findings, until ctx is done. It repeats an incomplete comparison
// of the data on a goroutine that it gets from background.
func (c *Comparer) Run(ctx context.Context, background func(func())) {
	for pause := 1; ; {
		if consensus.Pause(ctx, nil, c.timeouts(pause)); ctx.Err() != nil {
			return
		}
		r := c.compareChains(ctx)
		c.followUp(ctx)
		if r.unknown == "" && c.owesData() {
			background(func() { c.Data(ctx) }) // the result is in the status
		}
		if pause = chainEvery; r.problem != "" || c.Status().Difference != nil {
			pause = 1
		}
	}
}

func (c *Comparer) compareChains(ctx context.Context) *round {
	r := c.compare(ctx, &peerpb.CompareRequest{Subject: peerpb.Subject_SUBJECT_CHAIN, Index: c.cfg.State.State().Index})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.chainUnknown, c.status.Others = r.unknown, r.problem; r.agreed() {
		c.status.Agreed = time.Now()
	}
	return r
}

func (c *Comparer) owesData() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dataUnknown == "" || len(c.data) > 0 || !c.dataRepeated.IsZero() && time.Since(c.dataRepeated) < c.timeouts(dataEvery) {
		return false
	}
	c.dataRepeated = time.Now()
	return true
}

// followUp compares the items and leases again that have differed.
func (c *Comparer) followUp(ctx context.Context) {
	if d := c.due(peerpb.Subject_SUBJECT_ITEMS); d != nil {
		c.compareItems(ctx, d.from, d.to, func(int) {})
	}
	if c.due(peerpb.Subject_SUBJECT_LEASES) != nil {
		c.compareLeases(ctx)
	}
}

func (c *Comparer) due(subject peerpb.Subject) *difference {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.differences[subject]
	if d == nil || d.disputed && time.Since(d.checked) < c.timeouts(disputeEvery) {
		return nil
	}
	d.checked = time.Now()
	return d
}

// Data compares the chains, all items and all leases. It returns kv.ErrCorrupt if members differ, or if this one
// cannot read its data. If a member could not take part, it returns nil, and Status.Unknown says why.
func (c *Comparer) Data(ctx context.Context) error {
	select {
	case c.data <- struct{}{}:
		defer func() { <-c.data }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	items := int64(0)
	count := func(n int) {
		items += int64(n)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.status.Items = items
	}
	count(0)
	unknown := ""
	for _, step := range []func(context.Context) *round{
		c.compareChains,
		func(ctx context.Context) *round { return c.compareItems(ctx, "", "", count) },
		c.compareLeases,
	} {
		r := step(ctx)
		if err := cmp.Or(context.Cause(ctx), r.finding); err != nil {
			return err
		}
		unknown = cmp.Or(unknown, r.unknown)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dataUnknown = unknown; unknown == "" {
		c.status.DataAgreed, c.dataRepeated = time.Now(), time.Time{}
	} else {
		c.cfg.Logger.Warn("could not compare the data of all members; their state is unknown", "why", unknown)
	}
	return nil
}

// compareItems compares the keys from from up to at least to, or to the end if to is "". Each slice is read at
// the newest revision, so no history has to be kept. It stops at the first difference, and returns the last round
// with what was unknown in any of them.
func (c *Comparer) compareItems(ctx context.Context, from, to string, count func(items int)) *round {
	var absent []string
	for unknown, start := "", from; ; {
		var r *round
		began, revision := time.Now(), c.cfg.State.State().Revision
		for range sliceAttempts {
			st := c.cfg.State.State()
			r = c.compare(ctx, &peerpb.CompareRequest{Subject: peerpb.Subject_SUBJECT_ITEMS, Index: st.Index, Revision: int64(st.Revision), From: []byte(from)}, absent...)
			if r.finding != nil || !slices.ContainsFunc(r.absent, func(id string) bool { return !slices.Contains(absent, id) }) {
				break
			}
		}
		// Do not wait for the same member in each slice.
		absent, unknown = r.absent, cmp.Or(unknown, r.unknown)
		r.unknown = unknown
		if r.finding != nil || slices.Contains(absent, c.cfg.ID) {
			return r
		}
		count(r.slice.Items)
		if from = r.slice.Next; from == "" || to != "" && from >= to {
			c.settle(peerpb.Subject_SUBJECT_ITEMS, absent, func(d *difference) bool { return d.from >= start && (from == "" || d.to != "" && d.to <= from) })
			return r
		}
		if c.cfg.Pace(ctx, r.slice.Bytes+r.slice.Items*itemCost) != nil {
			return r
		}
		if changes := c.cfg.State.State().Revision - revision; float64(changes) > busyRevisions*time.Since(began).Seconds() {
			consensus.Pause(ctx, nil, min(busyPause*r.took, longestPause))
		}
	}
}

func (c *Comparer) compareLeases(ctx context.Context) *round {
	if len(c.cfg.Members()) < 2 {
		c.settle(peerpb.Subject_SUBJECT_LEASES, nil, func(*difference) bool { return true })
		return &round{}
	}
	wait, cancel := context.WithTimeout(ctx, c.timeouts(answerWithin))
	defer cancel()
	index, err := c.cfg.Append(wait, command.HashLeases())
	if err != nil {
		return &round{unknown: fmt.Sprintf("the leases can only be compared with a leader: %v", err)}
	}
	return c.compare(ctx, &peerpb.CompareRequest{Subject: peerpb.Subject_SUBJECT_LEASES, Index: index})
}

// compare runs a round without the absent members, and acts on its result.
func (c *Comparer) compare(ctx context.Context, req *peerpb.CompareRequest, absent ...string) *round {
	r := c.judge(ctx, req, absent)
	switch {
	case !r.differs():
		if req.GetSubject() != peerpb.Subject_SUBJECT_ITEMS && !slices.Contains(r.absent, c.cfg.ID) {
			c.settle(req.GetSubject(), r.absent, func(*difference) bool { return true })
		}
	case r.majority == nil || slices.Contains(r.majority, c.cfg.ID):
		c.record(req, r)
		c.warn(ctx, req, r)
	}
	return r
}

// judge runs a round, and condemns this member if it differs from a majority.
func (c *Comparer) judge(ctx context.Context, req *peerpb.CompareRequest, absent []string) *round {
	generation := c.cfg.Generation()
	r := c.ask(ctx, req, absent)
	if r.differs() && r.majority != nil && !slices.Contains(r.majority, c.cfg.ID) {
		c.cfg.Condemn(generation, r.majority, r.finding)
	}
	return r
}

func (c *Comparer) record(req *peerpb.CompareRequest, r *round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.differences[req.GetSubject()] == nil {
		c.cfg.Logger.Error("members differ", "error", r.finding)
	}
	c.differences[req.GetSubject()] = &difference{err: r.finding, members: r.others, from: string(req.GetFrom()), to: r.slice.Next,
		disputed: r.majority == nil, checked: time.Now()}
}

// settle forgets a difference after a comparison that has found none, if that has covered it.
func (c *Comparer) settle(subject peerpb.Subject, absent []string, covered func(*difference) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.differences[subject]; d != nil && covered(d) && !slices.ContainsFunc(d.members, func(id string) bool { return slices.Contains(absent, id) }) {
		delete(c.differences, subject)
	}
}

// warn asks the members that differ from the majority to make the same comparison.
func (c *Comparer) warn(ctx context.Context, req *peerpb.CompareRequest, r *round) {
	if r.majority == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeouts(2*answerWithin))
	defer cancel()
	req = &peerpb.CompareRequest{Subject: req.GetSubject(), Index: req.GetIndex(), Revision: req.GetRevision(), From: req.GetFrom(), Judge: true}
	for _, m := range c.cfg.Members() {
		if slices.Contains(r.others, m.ID) {
			c.cfg.Ask(ctx, m.ID, m.Addr, req) // if this fails, followUp repeats it
		}
	}
}

// Serve answers another member's request.
func (c *Comparer) Serve(ctx context.Context, req *peerpb.CompareRequest) *peerpb.CompareResponse {
	resp := &peerpb.CompareResponse{}
	switch {
	case req.GetJudge():
		c.judge(ctx, &peerpb.CompareRequest{Subject: req.GetSubject(), Index: req.GetIndex(), Revision: req.GetRevision(), From: req.GetFrom()}, nil)
	case req.GetSubject() != peerpb.Subject_SUBJECT_NONE:
		var err error
		if resp.Hash, _, err = c.hash(ctx, req); err != nil {
			resp.Unknown = text(err)
		}
	}
	problem, repairing := c.cfg.Condition()
	resp.Unfit, resp.Repairing = problem != nil, repairing
	resp.Problem = text(cmp.Or(problem, c.Dispute()))
	return resp
}

// hash returns this member's answer to a request.
func (c *Comparer) hash(ctx context.Context, req *peerpb.CompareRequest) (hash []byte, slice store.Slice, err error) {
	state := c.cfg.State
	if err := state.Refusal(); err != nil {
		return nil, slice, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeouts(answerWithin-1))
	defer cancel()
	if c.cfg.WaitApplied(ctx, req.GetIndex()) != nil {
		return nil, slice, fmt.Errorf("it has not applied entry %d yet", req.GetIndex())
	}
	switch req.GetSubject() {
	case peerpb.Subject_SUBJECT_CHAIN:
		sum, err := state.ChainAt(req.GetIndex())
		return sum[:], slice, err
	case peerpb.Subject_SUBJECT_ITEMS:
		slice, err = state.HashSlice(kv.Revision(max(1, req.GetRevision())), string(req.GetFrom()))
		return slice.Sum[:], slice, err
	case peerpb.Subject_SUBJECT_LEASES:
		sum, err := state.LeaseHashAt(req.GetIndex())
		return sum[:], slice, err
	}
	return nil, slice, errors.New("its release does not know this comparison")
}
