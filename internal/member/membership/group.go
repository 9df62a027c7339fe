// Package membership manages the members of the cluster.
//
// On every member, it discovers the other members, joins the cluster, and decides whether this
// member may vote. A member may not vote if its directory has lost acknowledged data, or if the
// cluster has refused that directory. On the leader, the package adds, promotes, moves and removes
// members, one change at a time, raises the format, and names the history.
package membership

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// Config configures a Group.
type Config struct {
	ID, Addr                        string // Addr is "" for a member without a network
	First                           []kv.Member
	Join                            []string
	Wait                            bool // an empty member chooses between founding First and joining it
	AdmitAll                        bool // every caller that the transport accepts is an operator, so it may join
	OwnDial                         bool // see CheckNewAddr
	ElectionTimeout, RequestTimeout time.Duration
	Release                         transport.Release // what this member runs
	ReplaceAfter                    time.Duration
	AutoUpgrade                     bool
	Voters                          int // how many the cluster keeps by itself; 0 if an operator manages it
	AvoidLeading                    bool
	// Names looks up the entries of Join. It is nil unless the member finds the other replicas that way.
	Names Names
	// FindAddr is true if Addr is only a placeholder, and the member's address is one of those from Names.
	FindAddr bool
	// Revival is nil unless founders begin with the data in an archive.
	Revival *Revival

	Dir     *datadir.Dir
	Peers   *transport.Transport
	Node    *consensus.Node
	Logger  *slog.Logger
	Failing *failing.Board

	// Ctx is canceled when the member stops.
	Ctx context.Context
	// Go runs fn on a goroutine that the member waits for when it stops.
	Go func(fn func())
	// Fatal stops the member.
	Fatal func(error)
	// Reopen makes the member call OpenSession again.
	Reopen func()
}

// Group is this member's view of the cluster.
type Group struct {
	cfg         Config
	peers       peerTable
	eligibility eligibility
	members     *members
	requiresAdd atomic.Bool
	table       atomic.Pointer[kv.Membership] // the latest result of Configured
	waiting     atomic.Pointer[error]         // why a member with Config.Wait belongs to no cluster yet
	refused     atomic.Pointer[error]         // see Refused
	addr        atomic.Pointer[string]        // see Addr
	unlocated   atomic.Pointer[error]         // see Unlocated
	sees        atomic.Pointer[[16]byte]      // see gather
	complete    atomic.Bool                   // see lacksVoters
	restoring   atomic.Bool                   // see revive.go
	archive     atomic.Uint32                 // see archiveView
	revived     atomic.Bool                   // this start has founded the cluster with restored data
	stopping    atomic.Bool
	named       atomic.Bool   // the identity has the state's lineage, or is about to
	stir        chan struct{} // wakes the promoter
	sessions    atomic.Uint64 // how many sessions OpenSession has proposed
}

// New returns a Group and decides whether the member may vote from the start.
func New(cfg Config) *Group {
	g := &Group{cfg: cfg, peers: peerTable{log: cfg.Logger}, stir: make(chan struct{}, 1)}
	if !cfg.FindAddr {
		g.addr.Store(&cfg.Addr)
	}
	g.eligibility = eligibility{g: g, flush: wait.NewChore()}
	g.members = newMembers(g)
	g.eligibility.begin()
	g.introduce()
	return g
}

// Addr returns this member's address. It is "" while the member has yet to find it, and without a network.
func (g *Group) Addr() string { return *cmp.Or(g.addr.Load(), new(string)) }

// introduce makes the transport send the member's present identity.
func (g *Group) introduce() {
	g.cfg.Peers.UpdateIdentity(func(id *transport.Identity) {
		own, claim := g.cfg.Dir.Identity, g.cfg.Dir.Identity.Claim()
		id.Cluster, id.Lineage = own.Cluster(), g.Lineage()
		id.Incarnation, id.Since, id.Starts = claim.Incarnation, claim.Since, Starts(claim.Starts)
		if g.eligibility.out.Load() != nil {
			id.Addr = "" // the others must not take it for the address of the ID's holder
		} else if g.cfg.Addr != "" {
			id.Addr = g.Addr()
		}
	})
}

// Run starts the group's goroutines.
func (g *Group) Run() {
	g.cfg.Go(g.eligibility.run)
	g.cfg.Go(g.upgradeByItself)
	g.cfg.Go(g.nameByItself)
	if g.cfg.Addr != "" {
		g.cfg.Go((&discovery{g: g}).run)
		g.cfg.Go((&promoter{g: g, failed: map[string]error{}}).run)
	}
}

// Table returns the members according to this member's applied state.
func (g *Group) Table() (kv.Membership, error) {
	// A leader asks several times per election timeout, and decoding is slow.
	if known := g.table.Load(); known != nil && known.Index == g.cfg.Dir.State.State().ConfigIndex {
		return kv.Membership{Index: known.Index, Members: slices.Clone(known.Members)}, nil
	}
	return g.decodeTable()
}

func (g *Group) decodeTable() (kv.Membership, error) {
	data, index := g.cfg.Dir.State.Config()
	out := kv.Membership{Index: index}
	if index == 0 {
		return out, nil
	}
	c, err := datadir.DecodeConfiguration(data)
	out.Members = datadir.Members(c)
	return out, err
}

// Configured must be called whenever the configuration has changed. It returns the members.
func (g *Group) Configured() (kv.Membership, error) {
	table, err := g.decodeTable()
	if err != nil {
		return table, err
	}
	old := g.table.Swap(&kv.Membership{Index: table.Index, Members: slices.Clone(table.Members)})
	g.peers.keep(table.Members, func(id string) bool {
		if old == nil {
			return false
		}
		before, _ := old.Find(id)
		now, _ := table.Find(id)
		return before.Addr != now.Addr && now.Addr != placeholder(id)
	})
	return table, nil
}

// Applied is called after each apply.
func (g *Group) Applied() {
	g.eligibility.applied()
	if !g.named.Load() && g.hasLineage() && !g.named.Swap(true) {
		g.introduce()
		g.eligibility.changed()
	}
}

// Changed is called when the table of members in the state machine has changed.
func (g *Group) Changed() { g.eligibility.changed() }

// Flushing reports whether a change of the members has yet to be made durable.
func (g *Group) Flushing() bool { return g.eligibility.flush.Pending() }

// MayVote returns an error if this member must not vote yet.
func (g *Group) MayVote() error { return g.eligibility.mayVote() }

// Elected discards what is known about the followers' logs, because that is only valid within one
// term.
func (g *Group) Elected() { g.peers.newLeadership() }

// Matched records that a follower's log matches the leader's up to index matched. last is the index
// of the leader's newest entry.
func (g *Group) Matched(id string, matched, last uint64) { g.peers.progress(id, matched, last) }

// Resolve returns the address that a member has reported for itself.
func (g *Group) Resolve(id string) (addr string, ok bool) { return g.peers.resolve(id) }

// Peer is what this member knows about another member.
type Peer struct {
	Err      error     // error from the latest request to the peer
	Contact  time.Time // when the peer last responded
	Matched  uint64    // on the leader: index of the newest entry that the peer is known to have
	Followed time.Time // on the leader: when the peer last accepted an append, or this member began to lead
	// Release is what the peer has last reported. It is zero if the peer has not been heard from.
	Release transport.Release
	// Called is when the peer last called this member since requests to it have begun to fail.
	Called time.Time
}

// Peer returns what this member knows about another member.
func (g *Group) Peer(id string) Peer {
	x := g.peers.get(id)
	if id == g.cfg.ID {
		x.release = transport.Release{Format: newest(g.cfg.Release), Version: g.cfg.Release.Version}
	}
	return Peer{x.err, x.contact, x.matched, x.followed, x.release, x.called}
}

// wrap returns err with the given outcome, which replaces any outcome that err already has.
func wrap(outcome kv.Outcome, err error) error {
	return &kv.Error{Outcome: outcome, Err: withoutOutcome(err)}
}

func withoutOutcome(err error) error {
	if e, ok := errors.AsType[*kv.Error](err); ok {
		return e.Err
	}
	return err
}

// TableOf returns the members in m, which may be nil.
func TableOf(m *peerpb.ChangeResponse) kv.Membership {
	out := kv.Membership{Index: m.GetIndex()}
	for _, x := range m.GetMembers() {
		out.Members = append(out.Members, kv.Member{ID: x.GetId(), Addr: x.GetAddr(), Nonvoter: x.GetNonvoter()})
	}
	return out
}

// message is the inverse of TableOf, without the index.
func message(m kv.Membership) (out []*peerpb.Member) {
	for _, x := range m.Members {
		out = append(out, &peerpb.Member{Id: x.ID, Addr: x.Addr, Nonvoter: x.Nonvoter})
	}
	return out
}
