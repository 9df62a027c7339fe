// Package tracker records what this member knows about the others. thresholds.go names each sense
// in which a peer is down or behind.
package tracker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
)

// Table records what this member knows about the other members.
type Table struct {
	log     *slog.Logger
	timeout time.Duration // the election timeout
	busy    *busy.Meter

	mu      sync.Mutex // guards the fields below
	by      map[string]*Peer
	elected time.Time // the latest change of leader
}

// New returns an empty Table. m may be nil.
func New(log *slog.Logger, electionTimeout time.Duration, m *busy.Meter) *Table {
	return &Table{log: log, timeout: electionTimeout, busy: m, by: map[string]*Peer{}}
}

// Peer is what this member knows about another member.
type Peer struct {
	OwnAddr string            // the address that it has reported for itself, or ""
	Err     error             // of the latest request to it
	Contact time.Time         // when it last responded
	Called  time.Time         // when it last called this member since requests to it have begun to fail
	Release transport.Release // zero if it has not been heard from
	// Condition is what it has last reported. The grade is 0, which permits everything, if there is
	// no report.
	Condition condition.Condition
	Stopping  bool // its latest start has said that it is stopping
	Voteless  bool // it has refused to vote since the latest change of leader, because it may not
	progress
	errIsOld bool      // Err is from before the latest change of leader
	returned time.Time // when it last started after it had said that it was stopping
	failing  time.Time // since when all requests have failed, or zero
	// start is that of the latest process that was accepted. twin is one that was refused beside
	// it, since twinSince.
	start, twin command.Start
	twinSince   time.Time
	listed      time.Time // when this member first saw it in the table of members
	logged      reachLog
}

// HasStart reports whether start is that of the peer's latest process.
func (p Peer) HasStart(start command.Start) bool { return p.start == start }

func (n *Table) of(id string) *Peer {
	x := n.by[id]
	if x == nil {
		x = new(Peer)
		n.by[id] = x
	}
	return x
}

// Note records the outcome of a request to a member, and logs when a member becomes unreachable or
// reachable again. The errors are later included in kv.ErrNoLeader.
func (n *Table) Note(id string, err error) {
	if errors.Is(err, context.Canceled) {
		return // this member canceled the request
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	x.Err = err
	x.errIsOld = false
	x.reached(err == nil)
	if err == nil {
		x.Contact, x.Called = time.Now(), time.Time{}
	} else {
		x.Voteless = x.Voteless || isNoVote(err)
		x.interrupt()
	}
	n.logReach(id, x)
}

// Forget deletes what was recorded under an address before the member's ID was known.
func (n *Table) Forget(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.by, addr)
}

// Advance records that a follower's log matches the leader's up to index matched. last is the
// index of the leader's newest entry.
func (n *Table) Advance(id string, matched, last uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.of(id).advance(matched, last, time.Now(), n.busy.Allow(n.timeout))
}

// Refuses records that a follower has answered, but has no space for what the leader sends.
func (n *Table) Refuses(id string) {
	n.Note(id, nil)
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	if !x.Full {
		n.log.Warn("peer stores no entries, because it waits for a repair and its disk is nearly full", "peer", id)
	}
	x.interrupt()
	x.Full = true
}

// Elected discards what is known about the followers' logs, because that is only valid within
// one term.
func (n *Table) Elected() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.elected = time.Now()
	for _, x := range n.by {
		x.progress = progress{Followed: x.Followed}
		x.Voteless = false
		x.errIsOld = true
	}
}

// Get returns what this member knows about another member.
func (n *Table) Get(id string) Peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	var p Peer
	if x := n.by[id]; x != nil {
		p = *x
	}
	if p.Followed.Before(n.elected) {
		p.Followed = n.elected
	}
	if p.steady.Before(n.elected) {
		p.steady = n.elected
	}
	return p
}

// RecordAddr records the address that a member has reported for itself. It returns true if that
// address is new.
func (n *Table) RecordAddr(id, addr string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	if x.OwnAddr == addr {
		return false
	}
	x.OwnAddr = addr
	return true
}

// Runs records the release that a member has reported for itself.
func (n *Table) Runs(id string, r transport.Release) {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	x.Release = r
	if x.Err != nil {
		x.Called = time.Now()
	}
}

// Reports records the condition that a member has reported for itself.
func (n *Table) Reports(id string, c condition.Condition) {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	x.Condition, x.Stopping = c, x.Stopping || c.Stopping
}

// Polled records whether a peer has answered a request whose failure is no news.
func (n *Table) Polled(id string, answered bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if x := n.by[id]; x != nil {
		x.reached(answered)
	}
}

func (p *Peer) reached(answered bool) {
	if answered {
		p.failing = time.Time{}
	} else if p.failing.IsZero() {
		p.failing = time.Now()
	}
}

// Stops records that a member is stopping.
func (n *Table) Stops(id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.of(id).Stopping = true
}

// Keep forgets all peers that are not in members. If a member's configured address has changed,
// Keep also forgets the address that the member had reported, because the configuration is more
// recent.
func (n *Table) Keep(members []kv.Member, moved func(id string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, x := range n.by {
		if !slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == id }) {
			delete(n.by, id)
		} else if moved(id) {
			x.OwnAddr = ""
		}
	}
	for _, m := range members {
		if x := n.of(m.ID); x.listed.IsZero() {
			x.listed = time.Now()
		}
	}
}

// Resolve returns the address that a member has reported for itself.
func (n *Table) Resolve(id string) (addr string, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if x := n.by[id]; x != nil && x.OwnAddr != "" {
		return x.OwnAddr, true
	}
	return "", false
}

// Addrs returns the addresses that members have reported for themselves.
func (n *Table) Addrs() (addrs []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range n.by {
		if x.OwnAddr != "" {
			addrs = append(addrs, x.OwnAddr)
		}
	}
	return addrs
}

// NotReached describes the members whose last request failed. cause is kv.ErrWrongCluster if one of
// them belongs to another cluster, and nil otherwise.
func (n *Table) NotReached() (text string, cause error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var parts []string
	for id, x := range n.by {
		if x.Err == nil {
			continue
		}
		parts = append(parts, id+": "+dial.Cause(x.Err.Error()))
		if errors.Is(wire.FromStatus(x.Err), kv.ErrWrongCluster) {
			cause = kv.ErrWrongCluster
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, "; "), cause
}

// Arrives records a start of a member, unless it is refused. known is the start in the state, and
// led is when this member last heard from that member as its leader.
func (n *Table) Arrives(id transport.Identity, start, known command.Start, led time.Time, timeout time.Duration) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id.From)
	if x.Contact.After(led) {
		led = x.Contact
	}
	if start == known || x.start != known || x.OwnAddr == "" || id.Addr == x.OwnAddr || time.Since(led) > timeout {
		if x.Stopping && x.start != start && x.start != (command.Start{}) {
			x.Stopping = false
			x.returned = time.Now()
		}
		x.start = start
		return nil
	}
	if x.twin != start {
		x.twin, x.twinSince = start, time.Now()
	}
	if led.Sub(x.twinSince) > timeouts.TwinProof.Of(timeout) {
		return fmt.Errorf("%w: %s still runs at %s, so this directory is a copy", kv.ErrStaleIdentity, id.From, x.OwnAddr)
	}
	return fmt.Errorf("%s has just answered at %s", id.From, x.OwnAddr)
}
