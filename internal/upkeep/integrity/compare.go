package integrity

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/member/transfer"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file decides when members are compared, and acts on the differences.
//
// Every few seconds, each member compares its hash chain with those of the others at one log index.
// That reveals an entry that has had different effects. data.go compares the items and the leases.
//
// Invariant: only a member itself concludes that it is wrong, from answers that it has asked for.

// ComparisonStatus is described by replkv.ComparisonStatus.
type ComparisonStatus struct {
	Agreed, DataAgreed time.Time
	Items              int64
	Unknown            string
	Difference         error
	Others             string
}

var subjects = []peerpb.Subject{peerpb.Subject_SUBJECT_CHAIN, peerpb.Subject_SUBJECT_ITEMS, peerpb.Subject_SUBJECT_LEASES}

// comparer compares this member's state with those of the others.
type comparer struct {
	cfg         *Config
	rate        *transfer.Rate
	damageFound chan<- struct{} // signaled when this member has been outvoted
	hurry       chan struct{}   // ends the pause between two rounds; capacity 1
	busy        wait.Lock       // held while all data is being compared
	turn        turn

	mu          sync.Mutex       // guards the fields below
	status      ComparisonStatus // without Unknown and Difference
	differences map[peerpb.Subject]*difference
	// chainUnknown and dataUnknown say why the latest comparison was incomplete. They are "" if it
	// was complete.
	chainUnknown, dataUnknown string
	repeats                   repeats
	firstCheck                firstCheck
}

// repeats spaces out the comparisons of the data that a member begins by itself, until one passes.
type repeats struct {
	generation uint64
	attempts   backoff
}

// begin reports whether a comparison may begin, and counts it if so. Another state is compared at
// once.
func (r *repeats) begin(generation uint64, electionTimeout time.Duration) bool {
	if r.generation != generation {
		*r = repeats{generation: generation}
	}
	if r.attempts.waits() {
		return false
	}
	r.attempts.failed(timeouts.FirstDataRetry.Of(electionTimeout), timeouts.MaxDataRetry.Of(electionTimeout))
	return true
}

// difference is a finding that lasts until the members in question agree, or have left.
type difference struct {
	err      error
	members  []string // see round.others
	from, to string   // the keys of a slice; to is "" for the last one
	disputed bool     // there was no majority
	checked  time.Time
}

func newComparer(cfg *Config, rate *transfer.Rate, found chan<- struct{}) *comparer {
	return &comparer{cfg: cfg, rate: rate, damageFound: found, hurry: make(chan struct{}, 1), busy: wait.NewLock(), differences: map[peerpb.Subject]*difference{},
		chainUnknown: "the members have not been compared yet"}
}

func (c *comparer) report() ComparisonStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.status
	s.Unknown = cmp.Or(c.chainUnknown, c.dataUnknown)
	for _, subject := range subjects {
		if d := c.differences[subject]; d != nil && s.Difference == nil {
			s.Difference = d.err
		}
	}
	s.Difference = cmp.Or(s.Difference, openDispute(c.cfg.Dir.Dispute()))
	return s
}

// dispute returns a difference for which there is no majority, or nil.
func (c *comparer) dispute() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, subject := range subjects {
		if d := c.differences[subject]; d != nil && d.disputed {
			return d.err
		}
	}
	return nil
}

// run compares the chains, and follows up on findings, until ctx is done. It adds comparisons of
// the data to tasks.
func (c *comparer) run(ctx context.Context, tasks *sync.WaitGroup) {
	for pause := timeouts.Multiple(1); ; {
		wait.Pause(ctx, c.hurry, c.cfg.takes(pause))
		if ctx.Err() != nil {
			return
		}
		generation := c.cfg.FSM.Generation()
		r := c.compareChains(ctx)
		c.followUp(ctx)
		if c.owesData(generation, r) {
			tasks.Go(func() { c.data(ctx, toVerify) }) // the result is in the status
		}
		c.mu.Lock()
		awaited := c.firstCheck.awaited(c.cfg.ElectionTimeout)
		c.mu.Unlock()
		pause = timeouts.CompareChains
		if awaited || r.problem != "" || c.report().Difference != nil {
			pause = 1
		}
	}
}

func (c *comparer) compareChains(ctx context.Context) *round {
	r := c.compare(ctx, &peerpb.CompareRequest{Subject: peerpb.Subject_SUBJECT_CHAIN, Index: c.cfg.Dir.State.State().Index}, nil)
	c.cfg.recordConditions(r.peers())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.chainUnknown, c.status.Others = r.unknown, r.problem
	if r.agreed() {
		c.status.Agreed = time.Now()
	}
	return r
}

// owesData reports whether the data must be compared without waiting for a scrub. chains shows who
// would take part, and has begun in generation.
func (c *comparer) owesData(generation uint64, chains *round) bool {
	if chains.own.unknown != nil {
		return false
	}
	needed := c.cfg.Dir.NeedsComparison() && !lacksVoter(chains.answers, chains.absent)
	c.mu.Lock()
	defer c.mu.Unlock()
	incomplete := c.dataUnknown != "" && chains.unknown == ""
	awaited := c.firstCheck.advance(generation, condition.FirstCheckOf(c.cfg.ID, chains.peers(), chains.dispute), c.cfg.allows(1))
	return (needed || incomplete || awaited) && len(c.busy) == 0 && c.repeats.begin(c.cfg.FSM.Generation(), c.cfg.ElectionTimeout)
}

func lacksVoter(all []answer, absent []string) bool {
	return slices.ContainsFunc(all, func(a answer) bool { return !a.Nonvoter && slices.Contains(absent, a.ID) })
}

// followUp compares the items and leases again that have differed.
func (c *comparer) followUp(ctx context.Context) {
	if d := c.due(peerpb.Subject_SUBJECT_ITEMS); d != nil {
		c.compareItems(ctx, &itemWalk{from: d.from, to: d.to, pastDamage: true})
	}
	if c.due(peerpb.Subject_SUBJECT_LEASES) != nil {
		c.compareLeases(ctx, nil)
	}
}

func (c *comparer) due(subject peerpb.Subject) *difference {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.differences[subject]
	if d == nil || (d.disputed && time.Since(d.checked) < c.cfg.takes(timeouts.CompareDispute)) {
		return nil
	}
	d.checked = time.Now()
	return new(*d)
}

// compare runs a round about the chains or the leases, and acts on its result.
func (c *comparer) compare(ctx context.Context, req *peerpb.CompareRequest, skip []string) *round {
	generation := c.cfg.FSM.Generation()
	r := c.ask(ctx, req, skip)
	if r.difference != nil {
		c.conclude(ctx, generation, r, req.GetSubject(), "", "")
	} else if r.own.unknown == nil {
		c.forget(req.GetSubject(), r.absent, r.majority != nil, func(*difference) bool { return true })
	}
	return r
}

// conclude acts on a round that has found a difference. For items, from and to are the keys of its
// slice.
func (c *comparer) conclude(ctx context.Context, generation uint64, r *round, subject peerpb.Subject, from, to string) {
	if r.outvoted() {
		c.acceptMajority(generation, r)
		c.notifyMinority(ctx, r) // copies of this state must not go on as if all were well
		c.weigh(ctx, r)
		return
	}
	if r.majority == nil {
		c.weigh(ctx, r) // before the verdict shows the dispute, because this member may be stopped for it
		c.endFirstCheck(generation)
	}
	c.mu.Lock()
	if c.differences[subject] == nil {
		c.cfg.Logger.Error("members differ", "error", r.difference)
	}
	c.differences[subject] = &difference{err: r.difference, members: r.others, from: from, to: to, disputed: r.majority == nil, checked: time.Now()}
	c.mu.Unlock()
	if r.majority != nil {
		c.notifyMinority(ctx, r)
		c.weigh(ctx, r)
	}
}

// acceptMajority makes the member refuse the state of a generation, because a round has outvoted
// it.
func (c *comparer) acceptMajority(generation uint64, r *round) {
	err := c.cfg.FSM.Exclusively(generation, func() error {
		if g, _ := c.cfg.Dir.Grade(); g == condition.Outvoted {
			return nil
		}
		c.cfg.Logger.Error("this member differs from the majority, and serves no reads until it has been repaired", "error", r.difference)
		return c.cfg.Dir.MarkDiverged(r.majority, r.difference)
	})
	if err != nil && !errors.Is(err, ErrReplaced) {
		c.cfg.Logger.Error("could not record that this member differs; the next start will not know", "error", err)
	}
	c.cfg.FSM.Degraded()
	wait.Wake(c.damageFound)
}

// forget drops a difference after a comparison that has found none, if that has covered it. If one
// of its members was absent, the difference stays. But it is no longer a dispute if a majority has
// agreed.
func (c *comparer) forget(subject peerpb.Subject, absent []string, majority bool, covered func(*difference) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch d := c.differences[subject]; {
	case d == nil || !covered(d):
	case !slices.ContainsFunc(d.members, func(id string) bool { return slices.Contains(absent, id) }):
		delete(c.differences, subject)
	case majority:
		d.disputed = false
	}
}

// notifyMinority asks the other members that differ from the majority to make the same comparison.
func (c *comparer) notifyMinority(ctx context.Context, r *round) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.allows(timeouts.Judge))
	defer cancel()
	req := sameSubject(r.req)
	req.Judge = true
	for _, a := range r.answers {
		if a.ID != c.cfg.ID && a.unknown == nil && !slices.Contains(r.majority, a.ID) {
			c.cfg.Peers.Compare(ctx, a.Member, req) // if this fails, followUp repeats it
		}
	}
}

func sameSubject(req *peerpb.CompareRequest) *peerpb.CompareRequest {
	return &peerpb.CompareRequest{Subject: req.GetSubject(), Index: req.GetIndex(), Revision: req.GetRevision(), From: req.GetFrom(), To: req.GetTo()}
}

// serve answers another member's request, without this member's condition.
func (c *comparer) serve(ctx context.Context, req *peerpb.CompareRequest) *peerpb.CompareResponse {
	_ = c.learn(condition.DecodeDispute(req.GetRecorded())) // the failure is in the status
	if req.GetSubject() == peerpb.Subject_SUBJECT_LEASES {  // the last step of a scrub, after which the caller may erase
		brief, cancel := context.WithTimeout(ctx, c.cfg.allows(1))
		c.cfg.dropResults(brief)
		cancel()
	}
	switch {
	case req.GetPassed() != nil:
		c.recordPassed(req.GetPassed())
	case req.GetJudge():
		generation := c.cfg.FSM.Generation()
		if r := c.ask(ctx, sameSubject(req), nil); r.outvoted() {
			c.acceptMajority(generation, r)
		}
	case req.GetSubject() == peerpb.Subject_SUBJECT_RECEIVED:
		return &peerpb.CompareResponse{Received: c.cfg.Dir.State.Received()}
	case req.GetSubject() != peerpb.Subject_SUBJECT_NONE:
		h, err := c.hash(ctx, req)
		if err != nil {
			return &peerpb.CompareResponse{Unknown: condition.Text(err)}
		}
		return &peerpb.CompareResponse{Hash: []byte(h.sum), Next: []byte(h.next), Last: h.last, Idle: c.cfg.Demand.Idle()}
	}
	return &peerpb.CompareResponse{}
}
