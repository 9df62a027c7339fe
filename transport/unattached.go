package transport

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/transport/peerpb"
)

// unattached returns the Member of a transport that a program uses with its own raft node. It lets
// raft decide everything. It has no Handler, so the Peer service refuses all calls.
func unattached() Member {
	return Member{
		Roster:     plainRaft{},
		Node:       plainRaft{},
		Disks:      plainRaft{},
		Overloaded: func() bool { return false },
	}
}

// plainRaft implements Roster, Node and Disks. It knows nothing, and refuses nothing.
type plainRaft struct{}

func (plainRaft) Resolve(string) (string, bool) { return "", false }
func (plainRaft) CheckPeer(Identity) error      { return nil }
func (plainRaft) CheckVote(uint64) error        { return nil }

func (plainRaft) Annotate(string, *peerpb.CompareRequest, *peerpb.CompareResponse) {}

func (plainRaft) Term() (uint64, bool)        { return 0, false }
func (plainRaft) Voter() string               { return "" }
func (plainRaft) CheckLeader(uint64) error    { return nil }
func (plainRaft) CheckCandidate(string) error { return nil }

func (plainRaft) CastVote(context.Context, string, *raft.RequestVoteRequest) bool { return true }

func (plainRaft) OverQuota() bool                { return false }
func (plainRaft) SetOverQuota(bool)              {}
func (plainRaft) DiskFull() bool                 { return false }
func (plainRaft) RecordDiskFull(string)          {}
func (plainRaft) FreeBytes() uint64              { return 0 }
func (plainRaft) RecordFreeBytes(string, uint64) {}
func (plainRaft) MinFreeBytes() uint64           { return 0 }
func (plainRaft) SetMinFreeBytes(uint64)         {}
