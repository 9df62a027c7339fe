package membership

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/internal/member/datadir"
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
// See guarantees.md for the remaining risk.
type eligibility struct {
	g     *Group
	whole atomic.Bool
	done  atomic.Bool // the cluster knows this member's current start
	flush *wait.Chore // makes the table of members in the state durable

	doubts sync.Map // member id -> when it first refused this member; deleted once it accepts this member again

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
			return err
		})
	})
}

// mayVote returns an error if this member must not vote yet.
func (p *eligibility) mayVote() error {
	if p.whole.Load() {
		return nil
	}
	return errors.New(p.reason())
}

// reason returns why this member must not vote, or "" if it may.
func (p *eligibility) reason() string {
	if p.whole.Load() {
		return ""
	}
	return "no vote from " + p.g.cfg.ID + ": " + *p.why.Load()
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
	id := p.g.cfg.Dir.Identity
	if m, ok := p.g.cfg.Dir.State.Member(p.g.cfg.ID); !ok || m.Incarnation != id.Claim().Incarnation || m.Start != id.Present {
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
	p.g.cfg.Peers.SetStarts(Starts(id.Claim().Starts))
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

// Reached records the outcome of a request to a member. If that member refuses this one's identity
// twice, some time apart, this member stops. A single refusal is not enough, because stopping
// cannot be undone.
func (g *Group) Reached(id string, err error) {
	why := transport.RefusedAs(err)
	if wireerr.Answered(err) && why == nil && !errors.Is(err, kv.ErrClosed) {
		g.peers.note(id, nil)
	} else {
		g.peers.note(id, err)
	}
	switch {
	case err == nil:
		g.eligibility.doubts.Delete(id)
	case errors.Is(why, kv.ErrRemoved), errors.Is(why, kv.ErrStaleIdentity):
		if first, doubted := g.eligibility.doubts.LoadOrStore(id, time.Now()); !doubted {
			g.cfg.Go(func() { g.askAgain(id) })
		} else if time.Since(first.(time.Time)) >= g.cfg.ElectionTimeout/4 {
			g.RefuseIf(why)
		}
	}
}

// askAgain waits for a while, and then sends another request to a member that has refused this one.
func (g *Group) askAgain(id string) {
	wait.Pause(g.cfg.Ctx, nil, g.cfg.ElectionTimeout/2)
	for _, m := range g.cfg.Node.Configuration().Servers {
		if string(m.ID) == id && g.cfg.Ctx.Err() == nil {
			g.ask(id, string(m.Address))
		}
	}
}

// ask sends a member a request, to find out whether that member accepts this one.
func (g *Group) ask(id, addr string) {
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.cfg.ElectionTimeout)
	defer cancel()
	_, _, err := g.cfg.Peers.Confirm(ctx, id, addr, g.cfg.Node.Raft().CurrentTerm())
	g.Reached(id, err)
}

// RefuseIf stops this member if err means that the cluster has refused its directory.
func (g *Group) RefuseIf(err error) {
	var why datadir.Refusal
	switch {
	case errors.Is(err, kv.ErrRemoved):
		why = datadir.Removed
	case errors.Is(err, kv.ErrStaleIdentity):
		why = datadir.Stale
	default:
		return
	}
	first, saveErr := g.cfg.Dir.Identity.Refuse(why)
	if saveErr != nil {
		g.cfg.Logger.Error("could not record that the cluster has refused this directory", "error", saveErr)
	}
	if first {
		if e, ok := errors.AsType[*kv.Error](err); ok {
			err = e.Err
		}
		g.cfg.Fatal(err)
	}
}
