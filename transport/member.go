package transport

import (
	"context"
	"io"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// Member has the parts of a member that the transport calls. They send through the transport, so
// they are created after it, and attached later. All fields must be set. A method or function must
// not block, unless it takes a context. It must then return soon after the context is done.
type Member struct {
	Handler Handler
	Roster  Roster
	Node    Node
	Disks   Disks
	Checker Checker
	// ProbeReply answers Transport.Probe.
	ProbeReply func() ProbeReply
	// AwaitTurn answers Transport.ForwardTurn.
	AwaitTurn func(ctx context.Context, req *peerpb.TurnRequest) kv.Revision
	// Overloaded reports whether too many committed entries wait to be applied. The transport delays
	// appends with entries meanwhile.
	Overloaded func() bool
}

// Attach connects the transport to its member. Call it before the transport sends or receives
// anything. Without it, the transport carries only raft's RPCs.
func (t *Transport) Attach(m Member) { t.member = m }

// Handler serves the Peer service. gRPC calls its methods concurrently. They must return soon after
// ctx is done. Close cancels ctx. Their errors are encoded by package internal/rpc/wire.
type Handler interface {
	// Confirm returns this member's current term and whether it is a voter in its latest
	// configuration.
	Confirm(ctx context.Context, term uint64) (currentTerm uint64, voter bool, err error)
	// ReadIndex returns the leader's term and an index at or above that of every write that was
	// acknowledged before the caller sent the request. confirmed is the caller's own term if it is a
	// voter, and 0 otherwise. Only the leader can serve this call.
	ReadIndex(ctx context.Context, from Identity, confirmed uint64) (index, term uint64, err error)
	// Forward commits a caller's batch and returns the encoded result and the index of the batch's
	// entry. Forward takes ownership of batch. Only the leader can serve this call.
	Forward(ctx context.Context, from Identity, batch []byte) (result []byte, index uint64, err error)
	// Hello identifies this member to any caller with a valid certificate, including members of other
	// clusters.
	Hello(ctx context.Context) (*peerpb.HelloResponse, error)
	// Join adds the caller, which does not belong to a cluster yet, as a member. Any member serves it.
	Join(ctx context.Context, from Identity, m *peerpb.JoinRequest) (*peerpb.JoinResponse, error)
	// Change applies a cluster change that an operator requested from another member. Only the leader
	// serves it, and only to members.
	Change(ctx context.Context, from Identity, m *peerpb.ChangeRequest) (*peerpb.ChangeResponse, error)
	// Leases describes leases or keeps them alive, after confirming that this member is the leader.
	Leases(ctx context.Context, m *peerpb.LeasesRequest) (*peerpb.LeasesResponse, error)
}

// Roster knows the members of the cluster.
type Roster interface {
	// Resolve returns a member's address. If ok is false, the transport uses the address from raft.
	Resolve(id string) (addr string, ok bool)
	// CheckPeer is called once per RPC or stream, for both requests and responses, if the peer belongs
	// to this cluster and meant to reach this member. An error refuses the peer.
	CheckPeer(Identity) error
	// CheckVote is called for each vote request and, with a lastLogIndex of 0, for each request to
	// start an election (TimeoutNow). An error keeps the request from raft.
	CheckVote(lastLogIndex uint64) error
	// Annotate adds what the roster knows to the Checker's answer.
	Annotate(from string, req *peerpb.CompareRequest, resp *peerpb.CompareResponse)
}

// Node is the member's raft node.
type Node interface {
	// Term returns the current term, and whether the node knows its leader. The transport refuses
	// messages with a far higher term.
	Term() (term uint64, led bool)
	// Voter returns the ID of any voter in the node's newest configuration, or "". See asVoter.
	Voter() string
	// CastVote is called after raft has granted a vote, with the candidate's verified ID. If it returns
	// false, the vote is refused. raft tells candidates apart only by their addresses, and a member
	// can start at the former address of another.
	CastVote(ctx context.Context, candidate string, req *raft.RequestVoteRequest) bool
	// CheckLeader is called with the term of each heartbeat, append and snapshot. An error keeps the
	// request from raft.
	CheckLeader(term uint64) error
	// CheckCandidate is like CheckLeader, for the sender of each request for a pre-vote.
	CheckCandidate(id string) error
}

// Disks is how members tell each other about the quota and their free space. The values travel
// with the requests for a read index, and with the leader's answers. A number of bytes says how
// much a disk has free for deletions, and 0 means plenty.
type Disks interface {
	// OverQuota is sent with the leader's answers, and their receiver passes it to SetOverQuota.
	OverQuota() bool
	SetOverQuota(overQuota bool)
	// DiskFull is sent with each request. If it is true, the leader calls RecordDiskFull.
	DiskFull() bool
	RecordDiskFull(id string)
	// FreeBytes is sent with each request, and the leader passes it to RecordFreeBytes.
	FreeBytes() uint64
	RecordFreeBytes(id string, bytes uint64)
	// MinFreeBytes is sent with the leader's answers, and their receiver passes it to SetMinFreeBytes.
	MinFreeBytes() uint64
	SetMinFreeBytes(bytes uint64)
}

// Checker compares the states of members, and sends its own for a repair.
type Checker interface {
	// Serve answers Transport.Compare.
	Serve(ctx context.Context, from string, req *peerpb.CompareRequest) *peerpb.CompareResponse
	// SendState answers Transport.FetchState.
	SendState(ctx context.Context, to string, index uint64, w io.Writer) error
}
