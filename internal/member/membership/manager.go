// Package membership manages the members of the cluster.
//
// Package autopilot decides, and this package gathers the facts and takes the steps. On every
// member, it discovers the other members, joins the cluster, and keeps the member's standing. On
// the leader, it adds, promotes, moves and removes members, one change at a time, raises the
// format, and names the history.
//
// Each DB has one [Manager]. The transport asks it whether a peer may call, and package peer passes it
// the requests to join or change the cluster.
package membership

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/member/tracker"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// Config configures a Group.
type Config struct {
	ID, Addr                        string // Addr is "" for a member without a network
	First                           []kv.Member
	Join                            []string
	Wait                            bool // an empty member chooses between bootstrapping First and joining it
	AdmitAll                        bool // every caller that the transport accepts is an operator, so it may join
	OwnDial                         bool // see CheckNewAddr
	ElectionTimeout, RequestTimeout time.Duration
	Busy                            *busy.Meter
	Release                         transport.Release // what this member runs
	ServedFormat                    kv.Format         // see command.ServedFormat
	ReplaceAfter                    time.Duration
	AutoUpgrade                     bool
	Voters                          int // how many the cluster keeps by itself; 0 if an operator manages it
	AvoidLeading                    bool
	Zone                            string
	// StaysAlone is true if First lists only this member; see alone.go.
	StaysAlone bool
	// Names looks up the entries of Join. It is nil unless the member finds the other replicas that way.
	Names Names
	// FindAddr is true if Addr is only a placeholder, and the member's address is one of those from Names.
	FindAddr bool
	// AutoRestore is nil unless initial members begin with the data in an archive.
	AutoRestore *AutoRestore
	// MayBootstrap returns an error if the archive has data, or cannot be read. The initial members
	// then start no empty cluster. It is nil with AutoRestore, and without an archive.
	MayBootstrap func(context.Context) error
	// Unproven returns an error while a restore may have replaced this member's cluster.
	Unproven func() error

	Dir     *datadir.Dir
	Peers   *transport.Transport
	Node    *consensus.Node
	Logger  *slog.Logger
	Audit   *audit.Log
	Failing *failing.Board

	// Ctx is canceled when the member stops.
	Ctx context.Context
	// Go runs fn on a goroutine that the member waits for when it stops.
	Go func(fn func())
	// Fatal stops the member.
	Fatal func(error)
	// Reopen makes the member call OpenSession again.
	Reopen func()
	// FirstCheckDone reports whether the first comparison of a new replica's state is over, and hurries
	// it if not. It never blocks.
	FirstCheckDone func() bool
}

// Manager is this member's view of the cluster.
type Manager struct {
	cfg         Config
	settings    autopilot.Settings
	standing    standing
	peers       *tracker.Table
	members     *members
	environment *environment
	gate        *gate
	departure   departure
	raising     raising
	flush       *wait.Chore   // makes the table of members in the state durable
	stir        chan struct{} // wakes the promoter

	leavingSince func() time.Time // returns when this member first asked to leave

	fewVoters fewVoters

	refusedToGrow sync.Once // see checkMayGrow

	hasAddressFile atomic.Bool // the directory may have the file; see addresses.go

	requiresAdd atomic.Bool                   // see RequireAdd
	table       atomic.Pointer[kv.Membership] // the latest result of Configured
	named       atomic.Bool                   // the identity has the state's lineage, or is about to
	sessions    atomic.Uint64                 // how many sessions OpenSession has proposed
	goodbyes    atomic.Int64                  // how many of the requests of Stop are in flight
}

// New returns a Group and decides whether the member may vote from the start.
func New(cfg Config) *Manager {
	mgr := &Manager{cfg: cfg, settings: cfg.settings(), peers: tracker.New(cfg.Logger, cfg.ElectionTimeout, cfg.Busy), flush: wait.NewChore(), stir: make(chan struct{}, 1)}
	mgr.members, mgr.environment, mgr.gate = newMembers(mgr), newEnvironment(&cfg, mgr), &gate{mgr: mgr}
	mgr.raising.done, mgr.raising.confirm = context.WithCancel(context.Background())
	mgr.leavingSince = sync.OnceValue(time.Now)
	mgr.standing.now.Store(firstStanding(&cfg))
	mgr.loadFewVoters()
	mgr.loadAddresses()
	mgr.introduce()
	return mgr
}

func (c *Config) settings() autopilot.Settings {
	s := autopilot.Settings{
		ID:              c.ID,
		List:            c.First,
		Join:            c.Join,
		Voters:          c.Voters,
		Restores:        c.AutoRestore != nil,
		Archived:        c.archived(),
		ElectionTimeout: c.ElectionTimeout,
		ReplaceAfter:    c.replaceAfter(),
	}
	if c.Names != nil {
		s.Search = autopilot.ByName
	} else if c.Wait {
		s.Search = autopilot.ByList
	}
	return s
}

// archived reports whether the member has an archive.
func (c *Config) archived() bool { return c.AutoRestore != nil || c.MayBootstrap != nil }

func (mgr *Manager) takes(n timeouts.Multiple) time.Duration { return n.Of(mgr.cfg.ElectionTimeout) }

// allows is like takes, for a wait for peers, which is longer in a busy process.
func (mgr *Manager) allows(n timeouts.Multiple) time.Duration {
	return mgr.cfg.Busy.Allow(mgr.takes(n))
}

// timeout returns how long a peer may take to answer a request.
func (mgr *Manager) timeout() time.Duration { return mgr.allows(1) }

// Addr returns this member's address. It is "" while the member has yet to find it, and without a network.
func (mgr *Manager) Addr() string { return mgr.standing.get().Addr }

// isMember reports whether raft's latest configuration lists an ID.
func (mgr *Manager) isMember(id string) bool {
	_, in := kv.Membership{Members: mgr.Members()}.Find(id)
	return in
}

// addrOf returns the address that a member has reported for itself, or otherwise the one in the table.
func (mgr *Manager) addrOf(m kv.Member) string {
	addr, _ := mgr.reportedAddr(m.ID)
	return cmp.Or(addr, m.Addr)
}

// introduce makes the transport send the member's present identity.
func (mgr *Manager) introduce() {
	mgr.cfg.Peers.UpdateIdentity(func(id *transport.Identity) {
		own, recorded := mgr.cfg.Dir.Identity, mgr.cfg.Dir.Identity.Recorded()
		id.Cluster, id.Lineage = own.Cluster(), mgr.Lineage()
		id.Incarnation, id.Since, id.Starts = recorded.Incarnation, recorded.Since, Starts(recorded.Starts)
		if mgr.standing.get().Out != nil {
			id.Addr = "" // the others must not take it for the address of the ID's holder
		} else if mgr.cfg.Addr != "" {
			id.Addr = mgr.Addr()
		}
	})
}

// Run starts the manager's goroutines.
func (mgr *Manager) Run() {
	mgr.warnIfListedAlone()
	mgr.cfg.Go(mgr.flushMembers)
	mgr.cfg.Go(mgr.finishByItself)
	if mgr.cfg.AutoUpgrade {
		mgr.cfg.Go(mgr.upgradeByItself)
	}
	if mgr.cfg.Addr != "" {
		mgr.cfg.Go((&discovery{mgr: mgr}).run)
		mgr.cfg.Go((&promoter{mgr: mgr, failed: map[string]error{}}).run)
	}
}

// Table returns the members according to this member's applied state.
func (mgr *Manager) Table() (kv.Membership, error) {
	// A leader asks several times per election timeout, and decoding is slow.
	if known := mgr.table.Load(); known != nil && known.Index == mgr.cfg.Dir.State.State().ConfigIndex {
		return kv.Membership{Index: known.Index, Members: slices.Clone(known.Members)}, nil
	}
	return mgr.decodeTable()
}

func (mgr *Manager) decodeTable() (kv.Membership, error) {
	data, index := mgr.cfg.Dir.State.Config()
	out := kv.Membership{Index: index}
	if index == 0 {
		return out, nil
	}
	c, err := datadir.DecodeConfiguration(data)
	out.Members = datadir.Members(c)
	return out, err
}

// Configured must be called whenever the configuration has changed. It returns the members.
func (mgr *Manager) Configured() (kv.Membership, error) {
	table, err := mgr.decodeTable()
	if err != nil {
		return table, err
	}
	mgr.countVoters(table)
	old := mgr.table.Swap(&kv.Membership{Index: table.Index, Members: slices.Clone(table.Members)})
	mgr.peers.Keep(table.Members, func(id string) bool {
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
func (mgr *Manager) Applied() {
	mgr.noteRegistered()
	if mgr.addressesObsolete() {
		mgr.flush.Ask()
	}
	if !mgr.named.Load() && mgr.hasLineage() && !mgr.named.Swap(true) {
		mgr.introduce()
		mgr.flush.Ask()
	}
}

// Changed is called when the table of members in the state machine has changed.
func (mgr *Manager) Changed() { mgr.flush.Ask() }

// Flushing reports whether a change of the members has yet to be made durable.
func (mgr *Manager) Flushing() bool { return mgr.flush.Pending() }

// Elected discards what is known about the followers' logs, because that is only valid within one
// term.
func (mgr *Manager) Elected() { mgr.peers.Elected() }

// Matched records that a follower's log matches the leader's up to index matched. last is the index
// of the leader's newest entry.
func (mgr *Manager) Matched(id string, matched, last uint64) { mgr.peers.Advance(id, matched, last) }

// Full records that a follower has refused entries or a snapshot for lack of space.
func (mgr *Manager) Full(id string) { mgr.peers.Refuses(id) }

// Resolve returns the address that a member has reported for itself.
func (mgr *Manager) Resolve(id string) (addr string, ok bool) { return mgr.peers.Resolve(id) }

// Peer returns what this member knows about another member.
func (mgr *Manager) Peer(id string) tracker.Peer {
	x := mgr.peers.Get(id)
	if id == mgr.cfg.ID {
		x.Release = mgr.cfg.Release
	}
	return x
}

// WithOutcome returns err with the given outcome, which replaces any outcome that err already has.
func WithOutcome(outcome kv.Outcome, err error) error {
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
	return kv.Membership{Index: m.GetIndex(), Members: membersOf(m.GetMembers())}
}

func membersOf(members []*peerpb.Member) (out []kv.Member) {
	for _, x := range members {
		out = append(out, kv.Member{ID: x.GetId(), Addr: x.GetAddr(), Nonvoter: x.GetNonvoter()})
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
