package consensus

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
)

// This file has both sides of a follower's refusal to store more. Dir decides on it. The refusal is
// an error in place of raft's answer, because raft would take any answer but a success as a reason
// to send older entries. Heartbeats and votes pass.
//
// The follower also refuses appends without entries, so the leader never counts it as caught up.
// The leader's verdict, the promoter and the readiness gate go by these answers, because the
// follower's condition may be five election timeouts old. The leader truncates its own log as
// usual.

// entryOverhead is more than the log needs for an entry beside its data.
const entryOverhead = 128

// spaceForAppend returns an error if this member must not store the entries. raft stores nothing
// from a deposed leader, which needs raft's answer to learn the term.
func (n *Node) spaceForAppend(req *raft.AppendEntriesRequest) error {
	if term, _ := n.Term(); req.Term < term {
		return nil
	}
	var bytes int64
	for _, l := range req.Entries {
		bytes += int64(len(l.Data) + len(l.Extensions) + entryOverhead)
	}
	return n.cfg.Dir.AcceptEntries(bytes)
}

// spaceForSnapshot is like spaceForAppend. If raft found the lack of space itself, it would still
// read the whole snapshot.
func (n *Node) spaceForSnapshot(req *raft.InstallSnapshotRequest) error {
	if term, _ := n.Term(); req.Term < term {
		return nil
	}
	return n.cfg.Dir.AcceptState(req.Size)
}

// NoSpace reports whether a follower has refused an append or a snapshot for lack of space.
func NoSpace(err error) bool { return err != nil && errors.Is(wire.FromStatus(err), kv.ErrQuota) }

// noteSent reports the outcome of an append or a snapshot.
func (t *watchedTransport) noteSent(id raft.ServerID, err error) {
	if NoSpace(err) {
		t.node.observer.Full(string(id))
	} else {
		t.note(id, err)
	}
}

// awaitSpace asks a follower that has refused something once per election timeout, with req but
// without its entries. It returns when the follower stops refusing, when raft no longer needs the
// answer, or when it is time for another offer.
func (t *watchedTransport) awaitSpace(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest) {
	ctx, cancel := context.WithTimeout(t.node.cfg.Ctx, timeouts.OfferAgain.Of(t.node.cfg.ElectionTimeout))
	defer cancel()
	for t.wanted(id, to, req.Term) && wait.Pause(ctx, nil, t.node.cfg.ElectionTimeout) == nil {
		ask := *req
		ask.Entries = nil
		if !NoSpace(t.Peers.AppendEntries(id, to, &ask, new(raft.AppendEntriesResponse))) {
			return
		}
		t.node.observer.Full(string(id))
	}
}
