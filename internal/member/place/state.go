package place

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/kv"
)

// State is a member's place in the cluster.
type State uint8

// docs/internals/members.md draws these states.
const (
	Empty     State = iota
	Promised        // it has promised itself to a founding, on its disk
	Restoring       // it reads the archive, to found a cluster with that data
	Joining         // it has a cluster, which has not confirmed its directory yet
	Spare           // it may vote, but the cluster has given it no vote
	Voter
	Leaving // it is shutting down, and votes until it has handed over
	Doubted // a peer refuses its directory, and no majority accepts it
	Out     // the cluster refuses its directory, so it asks to join again
)

func (s State) String() string {
	return [...]string{"empty", "promised", "restoring", "joining", "spare", "voter", "leaving", "doubted", "out"}[s]
}

func (s State) clusterless() bool { return s == Empty || s == Promised || s == Restoring }

// Search is how an empty member finds its cluster.
type Search uint8

const (
	ByAddress Search = iota // it asks the addresses in Settings.Join, and founds nothing
	ByList                  // it founds a cluster with Settings.List, or joins theirs
	ByName                  // the same, with the replicas that Settings.Join stands for
)

// Settings are the part of a member's configuration that decides its place.
type Settings struct {
	ID              string
	Search          Search
	List            []kv.Member
	Join            []string
	Voters          int  // 0 if an operator manages the members
	Restores        bool // founders begin with the data in an archive
	ElectionTimeout time.Duration
	ReplaceAfter    time.Duration
}

func (s *Settings) takes(n timeouts.Multiple) time.Duration { return n.Of(s.ElectionTimeout) }

// Standing is what a member has learned about its place since its start. An error or a text is zero unless it applies.
type Standing struct {
	Addr      string // "" until the member has found it
	Unlocated error  // why it has not

	// Until the member has a cluster:
	Waits     error    // for what
	Refused   error    // the answer to its latest request to join
	Sees      [16]byte // the founding that it would take part in
	Archive   Archive
	Restoring bool

	// Unconfirmed says why the directory may lack something that this member has acknowledged. That ends once its applied
	// state has a session of this start: that entry is from a leader that was elected without its vote, and follows all
	// that it has ever acknowledged. A new cluster has no such leader, so Next also confirms founders.
	Unconfirmed string
	Registered  time.Time // since when its state has that session
	Suspected   bool      // a peer has refused its directory, so it must ask the others
	Doubt, Out  error     // the refusals behind these states
	Stopping    bool
	Foreign     error // see ReportOthers
	Rivalry     Rivalry

	// Restored is true while the cluster has come from an archive, and has never had all its voters. Complete is true
	// once a new cluster has had them.
	Restored, Complete bool

	Gate  Gate
	Held  string // why the gate was closed at the latest look
	Tried bool   // the gate does not wait for a comparison any longer
}

// MayVote returns an error unless the member may vote, also for itself. A voter promises that it still has everything
// that it has acknowledged.
func (s *Standing) MayVote() error {
	if refusal := cmp.Or(s.Out, s.Doubt); refusal != nil {
		return errors.New("another member refuses it: " + refusal.Error())
	}
	if s.Unconfirmed != "" {
		return errors.New(s.Unconfirmed)
	}
	return nil
}

// Facts are what a member's directory and its raft node say at one moment.
type Facts struct {
	Now     time.Time
	Process string // identifies the directory and this start
	Token   []byte
	Cluster [16]byte // zero until it has one
	// Lineage is that of its history. Without a cluster, it is the founding that the member has promised itself to.
	Lineage [16]byte
	// ListCluster is the cluster that Settings.List would found.
	ListCluster [16]byte
	HasData     bool // it has ever had more data than its cluster began with
	Blank       bool // it has at most the first entry, which all histories of a cluster share
	Bare        bool // it has never had a state or an entry

	Members  []kv.Member // in the newest configuration
	Reported []string    // further addresses that members have reported
	Leader   string
	Leads    bool
}

// Member is all that a member knows of itself.
type Member struct {
	Settings
	Standing
	Facts
}

// State returns the member's state.
func (m *Member) State() State {
	switch joined := m.Cluster != [16]byte{}; {
	case !joined && m.Restoring:
		return Restoring
	case !joined && m.Lineage != [16]byte{}:
		return Promised
	case !joined:
		return Empty
	case m.Out != nil:
		return Out
	case m.Doubt != nil:
		return Doubted
	case m.Unconfirmed != "":
		return Joining
	case m.Stopping:
		return Leaving
	case m.isVoter(m.ID):
		return Voter
	}
	return Spare
}

func (f *Facts) isVoter(id string) bool {
	return slices.ContainsFunc(f.Members, func(m kv.Member) bool { return m.ID == id && !m.Nonvoter })
}

func (f *Facts) voters() int { return kv.Membership{Members: f.Members}.Voters() }

// SameHistory reports whether two members belong to one cluster, and not to different lineages.
func SameHistory(cluster, lineage, otherCluster, otherLineage [16]byte) bool {
	return cluster == otherCluster && (lineage == otherLineage || lineage == [16]byte{} || otherLineage == [16]byte{})
}

func (f *Facts) related(p *Peer) bool { return SameHistory(f.Cluster, f.Lineage, p.Cluster, p.Lineage) }
