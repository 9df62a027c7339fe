package consensus

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport"
)

// This file says what a Node needs of the other parts of a member. It calls them from any
// goroutine.

// Peers sends requests to the other members. *transport.Transport implements it.
type Peers interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
	Forward(ctx context.Context, id, addr string, batch []byte) (result []byte, index uint64, err error)
	ReadIndex(ctx context.Context, id, addr string, confirmed uint64) (index, term uint64, err error)
	Confirm(ctx context.Context, id, addr string, term uint64) (current uint64, voter bool, err error)
	Probe(ctx context.Context, id, addr string) (transport.ProbeReply, error)
	LinkSpeed(ctx context.Context, id, addr string) (bytesPerSecond int64, err error)
	SendAhead(commit uint64, entries []*raft.Log)
	SendCommit(index, term uint64)
	Hellos(id string) <-chan struct{}
}

// State is the applied state. *store.Store implements it.
type State interface {
	State() store.State
	// Pace returns how long to pause after an entry that took the given time.
	Pace(took time.Duration) time.Duration
}

// Dir is the member's directory. *datadir.Dir implements it.
type Dir interface {
	// Require returns an error if may does not accept the member's grade.
	Require(may func(condition.Grade) bool) error
	// AcceptEntries and AcceptState return an error that wraps kv.ErrQuota if the member must not
	// store that many bytes.
	AcceptEntries(bytes int64) error
	AcceptState(bytes int64) error
	// RefusesEntries reports whether they have recently done so. It does not wait for the disk.
	RefusesEntries() bool
	// RecordDiverged records that the leader lacks committed entries, and returns the error to stop
	// with. It may wait for the disk.
	RecordDiverged(evidence string) error
	// FirstRevision returns the revision at which a bootstrapped state goes on.
	FirstRevision(bootstrapped store.State, now time.Time) kv.Revision
	// CountsDowntime reports whether CountDowntime has been called for the directory, in any run.
	CountsDowntime() bool
	// CountDowntime may wait for the disk.
	CountDowntime() error
}

// A Machine applies entries and keeps the snapshots.
type Machine interface {
	raft.BatchingFSM
	raft.SnapshotStore
	// Sending is called before a snapshot from Open is sent to a follower. It may shorten data, and
	// change req.Size to match. Unless it fails, ended gets the outcome.
	Sending(to string, req *raft.InstallSnapshotRequest, data io.Reader) (ended func(error), err error)
}

// A Voter decides whether this member takes part in elections. *membership.Manager implements it.
type Voter interface {
	// MayVote returns an error while this member must not vote or start an election.
	MayVote() error
	// Will says whether this member would campaign if its leader were gone.
	Will() transport.Will
	// CheckMajority returns an error while this leader must refuse the writes of callers.
	CheckMajority() error
	// Stopping reports whether the member is shutting down.
	Stopping() bool
}

// An Observer is told what the node sees. Only Resigning may block.
type Observer interface {
	// Resigning is called before this member hands over its leadership. It may commit entries until
	// ctx is done.
	Resigning(ctx context.Context)
	// Looked is called when the leader has changed, and also twice per election timeout.
	Looked()
	// Elected is called when the leader or the term has changed. again is true if this member had
	// only lost contact with the same leader.
	Elected(e Election, again bool)
	// Reached is called with the outcome of every request to another member.
	Reached(id string, err error)
	// Full is called on the leader, in place of Reached, when a follower has refused a request for
	// lack of space.
	Full(id string)
	// Matched is called on the leader when a follower's log is known to match the leader's up to
	// index matched. last is the index of the leader's newest entry.
	Matched(id string, matched, last uint64)
	// Stored is called after each write to the log.
	Stored(began time.Time)
	// Stalled is called when a write to the log is slow, and again when it has finished.
	Stalled(d time.Duration, over bool)
}
