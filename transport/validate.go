package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
)

// These functions reject messages that would make raft panic, either immediately or once it has
// stored them. Each returns the command for raft, or an INVALID_ARGUMENT error.

// maxNameBytes limits the length of IDs and addresses.
const maxNameBytes = 1 << 10

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

// validHeader checks a request's header. Its ID must match id, which has already been verified.
func validHeader(id Identity, h *pb.RPCHeader) error {
	switch {
	case h == nil:
		return invalid("no RPC header")
	case len(h.GetId()) > maxNameBytes || len(h.GetAddr()) > maxNameBytes:
		return invalid("the header's ID or address is too long")
	case h.GetProtocolVersion() < int64(raft.ProtocolVersionMin) || h.GetProtocolVersion() > int64(raft.ProtocolVersionMax):
		return invalid("unknown raft protocol version %d", h.GetProtocolVersion())
	case id.From != "" && len(h.GetId()) > 0 && !bytes.Equal(h.GetId(), []byte(id.From)):
		return invalid("the header has ID %q, but the sender identified itself as %q", h.GetId(), id.From)
	}
	return nil
}

// termRequest is a request of raft that has a term.
type termRequest interface {
	GetRpcHeader() *pb.RPCHeader
	GetTerm() uint64
}

// validRequest checks a request's header and its term.
func validRequest(id Identity, m termRequest) error {
	err := validHeader(id, m.GetRpcHeader())
	if err == nil && m.GetTerm() == 0 {
		return invalid("term 0")
	}
	return err
}

// These constants limit how far the term in a message may be ahead of this member's own term. Every
// member stores the highest term that it has seen, so without a limit, a single message could use
// up all terms, and no member could ever be elected again.
//
// A healthy cluster never reaches the limits. The term increases by one per election, and an
// election takes at least 50 ms. To fall maxElections behind, a member would have to be away for
// 1,700 years. To fall maxElectionsLed behind, a member that knows the leader would have to miss
// six years of failed elections.
//
// maxElectionsLed is much lower, because a bad message can still raise the term by that much.
// Members that missed the message, or that join later, can still accept the raised term, because
// this limit does not apply until they know the leader.
const (
	maxElections    = 1 << 40
	maxElectionsLed = 1 << 32
	// maxIndex is an index that no log will ever reach.
	maxIndex = 1 << 60
)

// credible checks the term and the log index in a request or response.
func (t *Transport) credible(term, index uint64) error {
	if index > maxIndex {
		return invalid("log index %d is too high", index)
	}
	current, led := t.member.Node.Term()
	if term <= current {
		return nil
	}
	if ahead := term - current; ahead > maxElections || led && ahead > maxElectionsLed {
		return invalid("term %d is too far ahead of the current term %d", term, current)
	}
	return nil
}

// follows calls Node.CheckLeader and returns any error as a gRPC status.
func (t *Transport) follows(term uint64) error {
	if err := t.member.Node.CheckLeader(term); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	return nil
}

// LeaderChecker is a Handler that compares a leader's requests with the entries that are known to
// be committed.
type LeaderChecker interface {
	CheckAppend(context.Context, *raft.AppendEntriesRequest) error
	CheckSnapshot(context.Context, *raft.InstallSnapshotRequest) error
}

// consistent calls a method of the Handler if that is a LeaderChecker, and returns any error as a
// gRPC status.
func consistent[Req any](ctx context.Context, t *Transport, check func(LeaderChecker, context.Context, Req) error, req Req) error {
	if c, ok := t.member.Handler.(LeaderChecker); ok {
		if err := check(c, ctx, req); errors.Is(err, kv.ErrQuota) { // the leader waits for space, and does not take the member for dead
			return wire.ToStatus(err)
		} else if err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
	}
	return nil
}

// asVoter replaces a candidate's verified ID with a voter's ID.
//
// raft refuses candidates that are not voters in this member's configuration, but that
// configuration may lack the latest change. If that change made the candidate a voter, and no other
// member's log is as long, nobody could be elected without asVoter. Node.CastVote receives the
// real ID.
func (t *Transport) asVoter(h *raft.RPCHeader) {
	if id := t.member.Node.Voter(); id != "" {
		h.ID = []byte(id)
	}
}

func (t *Transport) validVote(id Identity, m *pb.RequestVoteRequest) (*raft.RequestVoteRequest, error) {
	if err := validRequest(id, m); err != nil {
		return nil, err
	}
	if len(m.GetCandidate()) > maxNameBytes {
		return nil, invalid("the candidate's address is too long")
	}
	if m.GetLastLogTerm() > m.GetTerm() {
		return nil, invalid("the last entry has term %d, which is higher than the candidate's term %d", m.GetLastLogTerm(), m.GetTerm())
	}
	r := decodeVoteRequest(m)
	t.asVoter(&r.RPCHeader)
	return r, nil
}

func (t *Transport) validPreVote(id Identity, m *pb.RequestPreVoteRequest) (*raft.RequestPreVoteRequest, error) {
	if err := validRequest(id, m); err != nil {
		return nil, err
	}
	if m.GetLastLogTerm() > m.GetTerm() {
		return nil, invalid("the last entry has term %d, which is higher than the candidate's term %d", m.GetLastLogTerm(), m.GetTerm())
	}
	if err := t.member.Node.CheckCandidate(id.From); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	r := decodePreVoteRequest(m)
	t.asVoter(&r.RPCHeader)
	return r, nil
}

func validTimeoutNow(id Identity, m *pb.TimeoutNowRequest) (*raft.TimeoutNowRequest, error) {
	if err := validHeader(id, m.GetRpcHeader()); err != nil {
		return nil, err
	}
	return decodeTimeoutNowRequest(m), nil
}

// validAppend checks an AppendEntries request. Its entries must follow PrevLogEntry without a gap,
// and their terms must neither decrease nor exceed the leader's term.
func validAppend(id Identity, m *pb.AppendEntriesRequest) (*raft.AppendEntriesRequest, error) {
	if err := validRequest(id, m); err != nil {
		return nil, err
	}
	switch {
	case len(m.GetLeader()) > maxNameBytes:
		return nil, invalid("the leader's address is too long")
	case (m.GetPrevLogEntry() == 0) != (m.GetPrevLogTerm() == 0):
		return nil, invalid("previous entry %d cannot have term %d", m.GetPrevLogEntry(), m.GetPrevLogTerm())
	case m.GetPrevLogTerm() > m.GetTerm():
		return nil, invalid("the previous entry has term %d, which is higher than the leader's term %d", m.GetPrevLogTerm(), m.GetTerm())
	}
	index, term := m.GetPrevLogEntry(), m.GetPrevLogTerm()
	for _, l := range m.GetEntries() {
		index++
		switch {
		case l.GetIndex() != index || index == 0:
			return nil, invalid("entry has index %d, want %d", l.GetIndex(), index)
		case l.GetTerm() == 0 || l.GetTerm() < term || l.GetTerm() > m.GetTerm():
			return nil, invalid("entry %d has term %d, but the previous entry has term %d and the leader has term %d", index, l.GetTerm(), term, m.GetTerm())
		}
		if err := validLog(l); err != nil {
			return nil, err
		}
		term = l.GetTerm()
	}
	return decodeAppendRequest(m), nil
}

func validLog(l *pb.Log) error {
	switch l.GetType() {
	case pb.Log_LOG_COMMAND, pb.Log_LOG_NOOP, pb.Log_LOG_BARRIER:
		return nil
	case pb.Log_LOG_CONFIGURATION:
		if err := validConfiguration(l.GetData()); err != nil {
			return invalid("entry %d: %v", l.GetIndex(), err)
		}
		return nil
	}
	return invalid("entry %d has unknown type %d", l.GetIndex(), l.GetType()) // this also refuses deprecated types, which raft no longer creates in our protocol version
}

func validSnapshot(id Identity, m *pb.InstallSnapshotRequest) (*raft.InstallSnapshotRequest, error) {
	if err := validRequest(id, m); err != nil {
		return nil, err
	}
	switch {
	case m.GetSnapshotVersion() != 1: // 0 belongs to protocol versions below 3
		return nil, invalid("unsupported snapshot version %d", m.GetSnapshotVersion())
	case m.GetSize() < 0:
		return nil, invalid("invalid snapshot size %d", m.GetSize())
	case m.GetLastLogIndex() == 0 || m.GetLastLogTerm() == 0 || m.GetLastLogTerm() > m.GetTerm():
		return nil, invalid("invalid snapshot at index %d and term %d from a leader with term %d", m.GetLastLogIndex(), m.GetLastLogTerm(), m.GetTerm())
	case m.GetConfigurationIndex() > m.GetLastLogIndex():
		return nil, invalid("the configuration has index %d, which is higher than the snapshot's index %d", m.GetConfigurationIndex(), m.GetLastLogIndex())
	case len(m.GetLeader()) > maxNameBytes:
		return nil, invalid("the leader's address is too long")
	}
	if err := validConfiguration(m.GetConfiguration()); err != nil {
		return nil, invalid("%v", err)
	}
	return decodeSnapshotRequest(m), nil
}

// validConfiguration checks a configuration by decoding it, because raft panics if it is malformed.
// It then makes the same checks as raft does for its own configuration changes.
func validConfiguration(b []byte) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("invalid raft configuration: %v", r)
		}
	}()
	ids, addrs, voters := map[raft.ServerID]bool{}, map[raft.ServerAddress]bool{}, 0
	for _, s := range raft.DecodeConfiguration(b).Servers {
		switch {
		case s.ID == "" || s.Address == "" || len(s.ID) > maxNameBytes || len(s.Address) > maxNameBytes:
			return fmt.Errorf("invalid raft configuration: the ID or address of server %.64q at %.64q is empty or too long", s.ID, s.Address)
		case ids[s.ID] || addrs[s.Address]:
			return fmt.Errorf("invalid raft configuration: duplicate server %s at %s", s.ID, s.Address)
		case s.Suffrage < raft.Voter || s.Suffrage > raft.Staging:
			return fmt.Errorf("invalid raft configuration: %s has unknown suffrage %d", s.ID, s.Suffrage)
		}
		ids[s.ID], addrs[s.Address] = true, true
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	if voters == 0 {
		return fmt.Errorf("invalid raft configuration: no voters")
	}
	return nil
}
