package kv

import "context"

// Member is a member of the cluster.
type Member struct {
	ID   string
	Addr string
	// Nonvoter means that the member receives the data but never votes. It must be false in
	// InitialCluster.
	Nonvoter bool
}

// Membership lists the members of the cluster at one point in time.
type Membership struct {
	Index   uint64 // index of the configuration's log entry; it increases with each change
	Members []Member
}

// Voters returns the number of members that count towards the quorum.
func (m Membership) Voters() int {
	n := 0
	for _, x := range m.Members {
		if !x.Nonvoter {
			n++
		}
	}
	return n
}

// Find returns the member with this ID.
func (m Membership) Find(id string) (Member, bool) {
	for _, x := range m.Members {
		if x.ID == id {
			return x, true
		}
	}
	return Member{}, false
}

// MemberOption is an option for a membership change.
type MemberOption interface{ ApplyMember(*MemberOptions) }

// MemberOptions holds the combined options of a membership change.
type MemberOptions struct {
	Conditional bool
	IfIndex     uint64 // used only if Conditional is true
	Spare       bool   // used only by AddNonvoter
}

type memberOption func(*MemberOptions)

func (f memberOption) ApplyMember(o *MemberOptions) { f(o) }

// IfMembership makes a change fail with ErrConflict unless Membership.Index still equals index.
func IfMembership(index uint64) MemberOption {
	return memberOption(func(o *MemberOptions) { o.Conditional, o.IfIndex = true, index })
}

// AsSpare makes AddNonvoter mark the member as a spare, also if it is already a non-voter. The leader
// may then promote it to replace a dead voter; see replkv.Config.ReplaceAfter.
func AsSpare() MemberOption { return memberOption(func(o *MemberOptions) { o.Spare = true }) }

// MemberOptionsOf combines options.
func MemberOptionsOf(opts []MemberOption) (o MemberOptions) {
	for _, f := range opts {
		f.ApplyMember(&o)
	}
	return o
}

// Cluster manages the members of the cluster. *replkv.DB and *client.Client implement it. The
// methods work on any member. Each change returns the new Membership and can safely be repeated.
//
// A change returns ErrUnsafeChange, with the reason, if it could cost the cluster its quorum or if
// the new voter is not ready. OutcomeOf reports whether a failed change was made anyway. AddVoter
// and TransferLeadership may still take effect after they have returned an error.
//
// A new member begins as a non-voter, and receives the data. It becomes a voter only after it has kept up with the leader
// for two election timeouts, so that writes do not have to wait for it. A member with damage or a nearly full disk is not
// promoted, and does not get the leadership (docs/internals/integrity.md).
//
// To replace a member, add the new one before you remove the old one, so that the cluster never tolerates fewer failures
// than before.
//
// A change returns ErrInvalidArgument for a malformed ID or address, ErrMemberNotFound for an unknown ID, and
// ErrInvalidConfig if the store has no Addr. ErrStaleIdentity, ErrRemoved and ErrWrongCluster mean that the cluster does
// not accept the member's directory.
type Cluster interface {
	// Members returns the current members.
	Members(ctx context.Context) (Membership, error)
	// AddNonvoter adds a member that receives the data but never votes. You can start the member
	// later, with Config.Join. AddNonvoter returns ErrConflict if the member is already a voter.
	AddNonvoter(ctx context.Context, id, addr string, opts ...MemberOption) (Membership, error)
	// AddVoter adds a running member and waits until it has caught up and can vote. If ctx is done
	// first, the member stays in the cluster and becomes a voter later.
	AddVoter(ctx context.Context, id, addr string, opts ...MemberOption) (Membership, error)
	// Promote waits until a non-voter has caught up and then makes it a voter.
	Promote(ctx context.Context, id string, opts ...MemberOption) (Membership, error)
	// Remove permanently removes a member. Its directory is never accepted again, but a member with a
	// new directory may join under the same ID. If the member is the leader, it first hands over its
	// leadership.
	Remove(ctx context.Context, id string, opts ...MemberOption) (Membership, error)
	// TransferLeadership makes the voter with this ID the leader, or any other voter if the ID is
	// empty. It returns once that member is the leader.
	TransferLeadership(ctx context.Context, to string) error
}
