package consensus

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/raftlog"
)

// Keys in the stable store.
const (
	keyVote         = "ReplkvVote"   // the term (8 bytes, big endian) and the ID of the candidate
	keyRaftVoteTerm = "LastVoteTerm" // written by raft before any of its votes counts
)

// ballot gives the vote of each term to at most one member ID.
//
// raft remembers a vote by the candidate's address. It gives the vote again, without comparing
// logs, to any member that starts at that address. So a vote counts only if both raft and the
// ballot grant it, and the ballot checks both of Raft's rules itself.
type ballot struct {
	log *watchedLog

	mu        sync.Mutex // protects the fields below; never held across a write
	term      uint64     // the latest term in which this member may have voted
	candidate string     // the ID that has the vote of term; "" if it is unknown, so that no ID matches
}

// load reads the latest vote. raft's record may be newer than the ballot's: after a crash between
// the two, a vote for this member itself, a repair from the floor file, or a run of a release
// without a ballot. No candidate gets the vote of that term again.
func (b *ballot) load() error {
	record, err := b.log.Get([]byte(keyVote))
	switch {
	case missing(err):
	case err != nil:
		return err
	case len(record) > 8:
		b.term, b.candidate = binary.BigEndian.Uint64(record), string(record[8:])
	case len(record) > 0:
		return fmt.Errorf("%w: the stored vote is only %d bytes long", kv.ErrCorrupt, len(record))
	}
	term, err := b.log.GetUint64([]byte(keyRaftVoteTerm))
	if err != nil && !missing(err) {
		return err
	}
	if term > b.term {
		b.term, b.candidate = term, ""
	}
	return nil
}

// missing reports whether a stable store has no value for a key. raft's contract defines only the
// error's text.
func missing(err error) bool { return err != nil && err.Error() == raftlog.ErrKeyNotFound.Error() }

// reserve gives the vote of term to the candidate, unless another one has it.
func (b *ballot) reserve(term uint64, candidate string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term > b.term {
		b.term, b.candidate = term, candidate
	}
	return term == b.term && candidate == b.candidate
}

// promised reports whether another member has the vote of term.
func (b *ballot) promised(term uint64, self string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.term == term && b.candidate != self
}

// cast reports whether the candidate gets the vote, and returns once that is durable. If the log
// fails, its guard ends the calling goroutine.
func (b *ballot) cast(candidate string, req *raft.RequestVoteRequest) bool {
	last, err := b.log.last()
	if err != nil || req.LastLogTerm < last.Term || (req.LastLogTerm == last.Term && req.LastLogIndex < last.Index) {
		return false
	}
	if !b.reserve(req.Term, candidate) {
		return false
	}
	return b.log.Set([]byte(keyVote), append(binary.BigEndian.AppendUint64(nil, req.Term), candidate...)) == nil
}

// errVoted is returned for the requests of a campaign in a term whose vote another member has.
var errVoted = errors.New("this member has voted for another one in this term")

// CastVote is called after raft has granted a vote to the member with this verified ID. It reports
// whether the candidate may be told so.
func (n *Node) CastVote(ctx context.Context, candidate string, req *raft.RequestVoteRequest) bool {
	// raft may take a candidate at this member's address for this member, and repeat its own vote.
	if candidate == "" || n.cfg.Peers.DecodePeer(req.Addr) == n.cfg.Peers.LocalAddr() {
		return false
	}
	n.prepare(candidate)
	granted := make(chan bool, 1)
	n.cfg.Go(func() { granted <- n.ballot.cast(candidate, req) })
	select {
	case ok := <-granted:
		return ok
	case <-ctx.Done():
	case <-n.cfg.Ctx.Done():
	}
	return false
}
