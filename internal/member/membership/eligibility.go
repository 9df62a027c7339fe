package membership

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport"
)

// eligibility decides whether this member may vote and start elections. Every voter promises that
// it still has everything that it has acknowledged. A directory that replaces a lost one, or that
// has lost the end of its log, would break that promise, and committed writes could be lost.
//
// A member is whole if it is certain to keep this promise. Invariant: a member that is not whole
// neither votes nor starts elections. It becomes whole once its applied state contains a session
// that it has opened since it was started. The session's log entry comes from a leader that was
// elected without this member's vote, and it follows everything that this member has ever
// acknowledged.
//
// A new cluster does not have such a leader yet. There, a founder also becomes whole when a
// majority of the founders, including itself, have never had more data than the cluster began with.
// A founder from a name is whole at once (see datadir.Dir.FoundPromised). See guarantees.md for the remaining risk.
type eligibility struct {
	g        *Group
	whole    atomic.Bool
	done     atomic.Bool // the cluster knows this member's current start
	deciding sync.Mutex  // held while whole and done change after Open
	flush    *wait.Chore // makes the table of members in the state durable

	// See hearing.go.
	accused atomic.Bool           // a peer has refused this member since the last hearing
	doubt   atomic.Pointer[error] // a refusal that keeps it from voting
	out     atomic.Pointer[error] // why it is no member, while it asks to join again

	why atomic.Pointer[string] // why the member is not whole
}

// begin decides, while the store is being opened, whether this member may vote right away.
func (p *eligibility) begin() {
	why := ""
	switch id, lost := p.g.cfg.Dir.Identity, p.g.cfg.Dir.Lost; {
	case lost != "":
		why = "it has lost acknowledged data: " + lost
	case id.Lost():
		why = "it lost acknowledged data before an earlier start and has not caught up since"
	case !id.Settled():
		why = "its directory is new, and the cluster has not confirmed it yet"
	default:
		p.whole.Store(true)
	}
	p.why.Store(&why)
	if p.g.cfg.Dir.Identity.Lost() {
		p.g.cfg.Logger.Warn("this member will not vote until it has caught up", "why", why)
	}
}

// changed is called when the members in the applied state have changed.
func (p *eligibility) changed() { p.flush.Ask() }

// run flushes the state whenever its members or its format have changed. After a crash, this member has
// only the flushed state until there is a leader again, but it must already know which directories
// to refuse.
func (p *eligibility) run() {
	p.flush.Run(p.g.cfg.Ctx, func() {
		p.g.cfg.Failing.Retry(p.g.cfg.Ctx, "could not write the list of members to disk", func() error {
			_, err := p.g.cfg.Dir.Flush()
			return errors.Join(err, p.g.recordLineage())
		})
	})
}

// mayVote returns an error if this member must not vote yet.
func (p *eligibility) mayVote() error {
	if why := p.reason(); why != "" {
		return errors.New(why)
	}
	return nil
}

// reason returns why this member must not vote, or "" if it may.
func (p *eligibility) reason() string {
	why := *p.why.Load()
	if refusal := cmp.Or(p.out.Load(), p.doubt.Load()); refusal != nil {
		why = "another member refuses it: " + (*refusal).Error()
	} else if p.whole.Load() {
		return ""
	}
	return "no vote from " + p.g.cfg.ID + ": " + why
}

// born lets this member vote. It is called when a majority of the founders have never had more data
// than the cluster began with.
func (p *eligibility) born() error {
	id := p.g.cfg.Dir.Identity
	if id.Settled() || id.Lost() {
		return nil
	}
	if err := id.Settle(); err != nil {
		return err
	}
	p.whole.Store(true)
	return nil
}

// applied runs after each apply. It checks whether the state contains this member's current start,
// which makes the member whole.
func (p *eligibility) applied() {
	if p.done.Load() {
		return
	}
	p.deciding.Lock()
	defer p.deciding.Unlock()
	id := p.g.cfg.Dir.Identity
	if m, ok := p.g.cfg.Dir.State.Member(p.g.cfg.ID); !ok || m.Incarnation != id.Claim().Incarnation || m.Start != id.Present || p.out.Load() != nil {
		return
	}
	p.done.Store(true)
	p.whole.Store(true)
	p.g.cfg.Go(p.known)
}

// known records that the cluster knows the current start, so that earlier starts can be forgotten.
func (p *eligibility) known() {
	if p.g.cfg.Dir.Log.BelowFloor() {
		if err := p.g.cfg.Dir.Log.Whole(); err != nil {
			return // the guard has stopped the store
		}
		p.g.cfg.Logger.Info("this member has caught up and may vote again")
	}
	id := p.g.cfg.Dir.Identity
	if err := id.Known(); err != nil {
		p.g.cfg.Fatal(err)
		return
	}
	p.g.introduce()
}

// setOut records why the member is out of the cluster, or nil once it is in again. Either way, it must become whole anew.
func (p *eligibility) setOut(why *error) {
	p.deciding.Lock()
	defer p.deciding.Unlock()
	p.why.Store(new("it has joined again, and has not caught up yet"))
	p.whole.Store(false)
	p.done.Store(false)
	p.out.Store(why)
	p.doubt.Store(nil)
	p.g.introduce()
}

// Starts converts a directory's starts for the transport.
func Starts(starts []command.Start) []transport.Start {
	out := make([]transport.Start, len(starts))
	for i, s := range starts {
		out[i] = transport.Start(s)
	}
	return out
}

// CheckPeer refuses a peer if, according to this member's applied state, the peer's ID belongs to
// another directory, or the peer does not know the cluster's format.
func (g *Group) CheckPeer(id transport.Identity) error {
	if id.From == g.cfg.ID {
		return fmt.Errorf("%w: two processes are using the ID %s", kv.ErrStaleIdentity, id.From)
	}
	claim := store.Claim{Incarnation: id.Incarnation, Since: id.Since, Starts: make([]command.Start, len(id.Starts))}
	for i, s := range id.Starts {
		claim.Starts[i] = command.Start(s)
	}
	if err := g.cfg.Dir.State.Judge(id.From, claim); err != nil {
		return err
	}
	if err := g.checkTwin(id); err != nil {
		return err
	}
	g.peers.runs(id.From, id.Release)
	if err := g.checkRelease(id.From, id.Release); err != nil {
		return err
	}
	if id.Addr != "" && g.peers.foundAt(id.From, id.Addr) {
		g.cfg.Logger.Debug("found a member", "id", id.From, "addr", id.Addr)
	}
	return nil
}

// CheckVote returns an error if a request to vote or to start an election must not be passed to
// raft.
func (g *Group) CheckVote(lastLogIndex uint64) error {
	if lastLogIndex == 0 {
		g.cfg.Node.Asked() // this request is a TimeoutNow
	}
	return g.eligibility.mayVote()
}
