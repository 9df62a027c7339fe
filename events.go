package replkv

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/replkv/replkv/internal/base/failing"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/internal/member/membership"
	"github.com/replkv/replkv/internal/member/transfer"
)

// EventListener contains functions that the store calls to inform operators. Any of them may be
// nil. The store calls them one at a time, on a separate goroutine. They may call methods of the
// store, except Close and Shutdown. If a slow function causes hundreds of events to queue up, new
// events are dropped and a warning is logged.
type EventListener struct {
	// LeaderChanged is called when this member starts to follow a new leader or becomes the leader
	// itself. LeaderID is empty if no leader is known.
	LeaderChanged func(Election)
	// MembershipChanged is called after this member has applied a membership change.
	MembershipChanged func(Membership)
	// SnapshotTaken is called after the state has been made durable and older log entries have been
	// deleted. If Err is set, the snapshot failed.
	SnapshotTaken func(SnapshotEvent)
	// SnapshotSent is called after the state has been sent to a follower that needed entries no longer
	// in the log. If Err is set, sending failed and will be retried.
	SnapshotSent func(SnapshotEvent)
	// SnapshotInstalled is called after this member has received the state because it needed entries
	// that were no longer in the leader's log.
	SnapshotInstalled func(SnapshotEvent)
	// DiskStalled is called when a write to the log has taken longer than ElectionTimeout, and again
	// when that write completes. If it does not complete within Config.WriteDeadline, the store stops.
	DiskStalled func(StallEvent)
	// QuotaExceeded is called when this member starts refusing writes that make the state grow, and
	// when it accepts them again.
	QuotaExceeded func(QuotaEvent)
	// Stopped is called after the store has stopped. Its argument is nil after Close.
	Stopped func(error)
}

// SnapshotEvent describes a snapshot that was taken, sent or installed.
type SnapshotEvent struct {
	Index    uint64 // index of the newest entry in the snapshot
	Bytes    int64  // sent or received; 0 for SnapshotTaken, because taking a snapshot copies nothing
	Duration time.Duration
	Peer     string // the member that it was sent to
	Err      error
}

// StallEvent describes a slow write to the log.
type StallEvent struct {
	For  time.Duration // how long the write has taken so far
	Over bool
}

// QuotaEvent reports that this member has started or stopped refusing writes that make the state
// grow. The cause is either the quota or a disk that is nearly full.
type QuotaEvent struct {
	Exceeded   bool
	StateBytes int64 // size of this member's state; 0 if its Config.QuotaBytes is 0
	QuotaBytes int64 // of this member's Config
}

// events calls the functions of an EventListener.
type events struct {
	to      *EventListener
	failing *failing.Board
	queue   wait.Queue
}

// maxEvents is how many events can be queued for delivery.
const maxEvents = 512

func newEvents(to *EventListener, board *failing.Board) *events {
	return &events{to: to, failing: board, queue: make(wait.Queue, maxEvents)}
}

var errSlowListener = errors.New("the listener is too slow")

func (e *events) add(call func()) {
	var err error
	if !e.queue.Add(call) {
		err = errSlowListener
	}
	e.failing.Report("event dropped", err)
}

func (e *events) leader(x Election) {
	if f := e.to.LeaderChanged; f != nil {
		e.add(func() { f(x) })
	}
}

func (e *events) membership(x Membership) {
	if f := e.to.MembershipChanged; f != nil {
		e.add(func() { f(x) })
	}
}

func (e *events) snapshot(f func(SnapshotEvent), x SnapshotEvent) {
	if f != nil {
		e.add(func() { f(x) })
	}
}

func (e *events) stall(x StallEvent) {
	if f := e.to.DiskStalled; f != nil {
		e.add(func() { f(x) })
	}
}

func (e *events) quota(x QuotaEvent) {
	if f := e.to.QuotaExceeded; f != nil {
		e.add(func() { f(x) })
	}
}

func (db *DB) reportQuota(exceeded bool, stateBytes int64) {
	db.events.quota(QuotaEvent{Exceeded: exceeded, StateBytes: stateBytes, QuotaBytes: db.cfg.QuotaBytes})
}

// observer passes on what the consensus node sees.
type observer struct {
	members *membership.Manager
	leases  *lease.Leases
	feeds   *transfer.Feeds
	events  *events
	counts  *counts
	log     *slog.Logger
	changed chan<- struct{} // see hook.Edges.Changed
}

func (o observer) Resigning(ctx context.Context) { o.leases.Record(ctx) }

func (o observer) Looked() {
	o.leases.Update()
	o.feeds.ReleaseDeposed()
}

func (o observer) Elected(e consensus.Election, again bool) {
	o.members.Elected()
	if e.LeaderID != "" && !again {
		o.counts.leaderChanges.Add(1)
		o.log.Info("new leader", "leader", e.LeaderID, "term", e.Term, "why", e.Reason)
	}
	o.events.leader(Election(e))
	wait.Wake(o.changed)
}

func (o observer) Matched(id string, matched, last uint64) {
	o.feeds.Matched(id, matched)
	o.members.Matched(id, matched, last)
}

func (o observer) Full(id string)                     { o.members.Full(id) }
func (o observer) Reached(id string, err error)       { o.members.Reached(id, err) }
func (o observer) Stored(began time.Time)             { o.counts.syncLatency.Since(began) }
func (o observer) Stalled(d time.Duration, over bool) { o.events.stall(StallEvent{For: d, Over: over}) }
