package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file decides what a member does when a peer refuses its directory. The peer may itself be wrong, for example
// because its disk is from an earlier founding, so the member hears all others first.

// Reached records the outcome of a request to a member.
func (g *Group) Reached(id string, err error) {
	why := transport.RefusedAs(err)
	if wireerr.Answered(err) && why == nil && !errors.Is(err, kv.ErrClosed) {
		g.peers.note(id, nil)
	} else {
		g.peers.note(id, err)
	}
	if refusesDirectory(why) {
		g.eligibility.accused.Store(true)
	}
}

func refusesDirectory(err error) bool {
	return errors.Is(err, kv.ErrRemoved) || errors.Is(err, kv.ErrStaleIdentity)
}

// ask sends a member a request. It returns that member's reason if it refuses this one's directory.
func (g *Group) ask(id, addr string) (refusal error) {
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.cfg.ElectionTimeout)
	defer cancel()
	_, _, err := g.cfg.Peers.Confirm(ctx, id, addr, g.cfg.Node.Raft().CurrentTerm())
	if g.Reached(id, err); refusesDirectory(transport.RefusedAs(err)) {
		return transport.RefusedAs(err)
	}
	return nil
}

// testimony is a peer's refusal of this member's directory.
type testimony struct {
	by      string
	refusal error
	voter   bool // according to this member
	leads   bool
	kin     bool // this member accepts the peer's directory, and they have the same lineage or both have none
	unheard bool // the peer is a founder that has never taken part in this member's history
}

// hearing is what decides whether a member accepts that it is refused.
type hearing struct {
	against []testimony
	voters  int
	works   bool // a leader with a majority has just accepted this member
	adrift  bool // this member has long been without a leader
	// unsure is true if this member has founded the cluster without waiting for all founders to say that they are empty.
	unsure bool
}

type ruling int

const (
	stay    ruling = iota
	abstain        // keep running, but do not vote
	yield          // stop, and mark nothing: the cluster was founded empty by mistake
	leave          // the directory is no member
)

// rule returns what the member does, and the testimony that leads to it.
func (h *hearing) rule() (ruling, testimony) {
	voters := slices.DeleteFunc(slices.Clone(h.against), func(t testimony) bool { return !t.voter })
	first := func(is func(t testimony) bool) (testimony, bool) {
		if i := slices.IndexFunc(h.against, is); i >= 0 {
			return h.against[i], true
		}
		return testimony{}, false
	}
	if !h.works && len(voters) > 0 && h.voters-len(voters) <= h.voters/2 {
		return leave, voters[0]
	}
	if t, ok := first(func(t testimony) bool { return t.unheard }); ok && h.unsure {
		return yield, t
	}
	if h.works {
		return stay, testimony{}
	}
	if t, ok := first(func(t testimony) bool { return t.leads && (t.kin || h.adrift) }); ok {
		return leave, t
	}
	if t, ok := first(func(t testimony) bool { return t.kin && !t.unheard }); ok {
		return abstain, t
	}
	return stay, testimony{}
}

// hear asks the other members whether this one still belongs to the cluster, and acts on their answers. It stops only
// if two hearings in a row agree, because that cannot be undone.
func (s *discovery) hear(greetings []greeting, adrift bool) {
	g, own := s.g, &s.g.eligibility
	claim := g.cfg.Dir.Identity.Claim()
	h := hearing{voters: len(g.cfg.Node.Voters()), adrift: adrift, unsure: !g.cfg.Wait && own.whole.Load() && g.Lineage() == [16]byte{}}
	greetings = slices.DeleteFunc(s.withLeaders(greetings), func(x greeting) bool { return !g.related(x.id) })
	for _, t := range wait.All(greetings, func(x greeting) testimony { return s.question(x, claim.Since) }) {
		if t.refusal != nil && !slices.ContainsFunc(h.against, func(u testimony) bool { return u.by == t.by }) {
			h.against = append(h.against, t)
		}
	}
	leader, _, _ := g.cfg.Node.Leader()
	byLeader := slices.ContainsFunc(h.against, func(t testimony) bool { return t.by == leader })
	h.works = !byLeader && (len(h.against) > 0 || own.doubt.Load() != nil) && g.works()
	ruling, t := h.rule()
	confirmed := ruling == s.ruled
	s.ruled = ruling
	own.accused.Store(ruling >= yield)
	switch {
	case g.cfg.Ctx.Err() != nil:
	case ruling == stay && (h.works || g.Lineage() == [16]byte{}): // within a lineage, a refusal stays true if its author goes away
		own.doubt.Store(nil)
	case ruling == stay:
	case ruling == abstain || !confirmed:
		own.doubt.Store(&t.refusal)
	case ruling == yield:
		g.cfg.Fatal(fmt.Errorf("this cluster was founded empty without %s, which has the data of an earlier one; nothing was deleted: %w", t.by, withoutOutcome(t.refusal)))
	default:
		g.expel(claim.Incarnation, t.refusal)
	}
}

// withLeaders adds the leaders that the greetings name, because this member may not know them.
func (s *discovery) withLeaders(greetings []greeting) []greeting {
	var addrs []string
	for _, x := range greetings {
		id, addr := x.resp.GetLeaderId(), x.resp.GetLeaderAddr()
		greeted := slices.ContainsFunc(greetings, func(y greeting) bool { return y.id.From == id })
		if id != "" && id != s.g.cfg.ID && s.g.related(x.id) && !greeted && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return slices.Concat(greetings, s.others(s.greet(addrs)))
}

// question returns what a member says about this one, whose directory has been a member since the given index.
func (s *discovery) question(x greeting, since uint64) testimony {
	g, id := s.g, x.id.From
	row, _ := g.cfg.Dir.State.Member(id)
	t := testimony{by: id, voter: g.cfg.Node.IsVoter(id), leads: x.resp.GetLeaderId() == id,
		kin:     x.id.Lineage == g.Lineage() && g.CheckPeer(x.id) == nil,
		unheard: row.Added == since && row.Incarnation == [16]byte{}}
	if t.refusal = g.ask(id, x.addr); t.refusal != nil || !t.leads {
		return t
	}
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.cfg.ElectionTimeout)
	defer cancel()
	table, err := g.cfg.Peers.Change(ctx, id, x.addr, &peerpb.ChangeRequest{Kind: peerpb.ChangeKind_CHANGE_MEMBERS})
	if _, in := TableOf(table).Find(g.cfg.ID); err == nil && !in {
		t.refusal = fmt.Errorf("%w: %s is not a member of the cluster", kv.ErrRemoved, g.cfg.ID)
	}
	return t
}

// works reports whether a leader that has a majority accepts this member.
func (g *Group) works() bool {
	if id, _, _ := g.cfg.Node.Leader(); id == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(g.cfg.Ctx, g.cfg.ElectionTimeout)
	defer cancel()
	return g.cfg.Node.Barrier(ctx, g.cfg.Ctx) == nil
}

// related reports whether a peer belongs to this member's cluster, and not to another lineage.
func (g *Group) related(id transport.Identity) bool {
	own := g.Lineage()
	return id.Cluster == g.Cluster() && (id.Lineage == own || id.Lineage == [16]byte{} || own == [16]byte{})
}

// expel is called once the cluster has refused an incarnation of this directory. With Config.Voters, the member asks to
// join again. Otherwise it stops.
func (g *Group) expel(incarnation [16]byte, why error) {
	switch id := g.cfg.Dir.Identity; {
	case incarnation != id.Claim().Incarnation || g.eligibility.out.Load() != nil: // old news
	case g.cfg.Voters == 0 || g.Lineage() == [16]byte{} && !g.blank():
		g.refuse(why)
	default:
		why = withoutOutcome(why)
		g.eligibility.setOut(&why)
		if err := id.Lose(); err != nil {
			g.cfg.Fatal(err)
		}
		g.cfg.Logger.Warn("the cluster does not accept this directory; asking to join again")
	}
}

// blank reports whether this directory has at most the first entry, which all histories of a cluster share.
func (g *Group) blank() bool {
	return max(g.cfg.Node.Raft().LastIndex(), g.cfg.Dir.FloorIndex, g.cfg.Dir.State.State().Index) <= 1
}

// refuse stops this member for good. err must satisfy refusesDirectory.
func (g *Group) refuse(err error) {
	why := datadir.Stale
	if errors.Is(err, kv.ErrRemoved) {
		why = datadir.Removed
	}
	first, saveErr := g.cfg.Dir.Identity.Refuse(why)
	if saveErr != nil {
		g.cfg.Logger.Error("could not record that the cluster has refused this directory", "error", saveErr)
	}
	if first {
		g.cfg.Fatal(withoutOutcome(err))
	}
}
