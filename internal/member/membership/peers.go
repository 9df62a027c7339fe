package membership

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/dial"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
)

// peerTable records what this member knows about the other members.
type peerTable struct {
	log     *slog.Logger
	timeout time.Duration // the election timeout
	busy    *busy.Meter

	mu      sync.Mutex // guards the fields below
	by      map[string]*peerState
	elected time.Time // the latest change of leader
}

type peerState struct {
	addr    string // the address that the peer has reported for itself, or ""
	err     error  // error from the latest RPC to the peer
	contact time.Time
	called  time.Time         // see Peer
	release transport.Release // zero if the peer has not been heard from
	// condition is what the peer has last reported. Its grade is 0, which permits everything, if there is no report.
	condition condition.Condition
	progress
	failing time.Time // since when all requests have failed, or zero
	// start is that of the latest process that was accepted. twin is one that was refused beside it, since twinSince.
	start, twin command.Start
	twinSince   time.Time
	listed      time.Time // when this member first saw it in the table of members
	stopping    bool      // its latest start has said that it is stopping
	warned      bool      // the log says that it is unreachable
	warnedAt    time.Time
}

// warnEvery is the least time between two warnings about a peer whose requests fail now and then.
const warnEvery = 10 * time.Second

func (n *peerTable) of(id string) *peerState {
	x := n.by[id]
	if x == nil {
		if n.by == nil {
			n.by = make(map[string]*peerState)
		}
		x = new(peerState)
		n.by[id] = x
	}
	return x
}

// note records the outcome of a request to a member, and logs when a member becomes unreachable or
// reachable again. The errors are later included in kv.ErrNoLeader.
func (n *peerTable) note(id string, err error) {
	if errors.Is(err, context.Canceled) {
		return // this member canceled the request
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	x.err = err
	x.reached(err == nil)
	if err == nil {
		x.contact, x.called = time.Now(), time.Time{}
	} else {
		x.interrupt()
	}
	switch {
	case err != nil && !x.warned && time.Since(x.warnedAt) >= warnEvery:
		x.warned, x.warnedAt = true, time.Now()
		n.log.Warn("peer unreachable", "peer", id, "error", err)
	case err == nil && x.warned:
		x.warned = false
		n.log.Info("peer reachable again", "peer", id)
	}
}

// forget deletes what was recorded under an address before the member's ID was known.
func (n *peerTable) forget(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.by, addr)
}

// progress records that a follower's log matches the leader's up to index matched. last is the
// index of the leader's newest entry.
func (n *peerTable) progress(id string, matched, last uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.of(id).advance(matched, last, time.Now(), n.busy.Allow(n.timeout))
}

// refuses records that a follower has answered, but has no room for what the leader sends.
func (n *peerTable) refuses(id string) {
	n.note(id, nil)
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	if !x.full {
		n.log.Warn("peer stores no entries, because it waits for a repair and its disk is nearly full", "peer", id)
	}
	x.interrupt()
	x.full = true
}

// newLeadership discards what is known about the followers' logs, because that is only valid within
// one term.
func (n *peerTable) newLeadership() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.elected = time.Now()
	for _, x := range n.by {
		x.progress = progress{followed: x.followed}
	}
}

// get returns what this member knows about another member.
func (n *peerTable) get(id string) peerState {
	n.mu.Lock()
	defer n.mu.Unlock()
	var p peerState
	if x := n.by[id]; x != nil {
		p = *x
	}
	if p.followed.Before(n.elected) {
		p.followed = n.elected
	}
	if p.steady.Before(n.elected) {
		p.steady = n.elected
	}
	return p
}

// foundAt records the address that a member has reported for itself. It returns true if that
// address is new.
func (n *peerTable) foundAt(id, addr string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	if x.addr == addr {
		return false
	}
	x.addr = addr
	return true
}

// runs records the release that a member has reported for itself.
func (n *peerTable) runs(id string, r transport.Release) {
	r.Format = newest(r)
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	if x.release = r; x.err != nil {
		x.called = time.Now()
	}
}

// reports records the condition that a member has reported for itself.
func (n *peerTable) reports(id string, c condition.Condition) {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := n.of(id)
	x.condition, x.stopping = c, x.stopping || c.Stopping
}

// polled records whether a peer has answered a request whose failure is no news.
func (n *peerTable) polled(id string, answered bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if x := n.by[id]; x != nil {
		x.reached(answered)
	}
}

func (p *peerState) reached(answered bool) {
	if answered {
		p.failing = time.Time{}
	} else if p.failing.IsZero() {
		p.failing = time.Now()
	}
}

// stops records that a member is stopping.
func (n *peerTable) stops(id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.of(id).stopping = true
}

// keep forgets all peers that are not in members. If a member's configured address has changed,
// keep also forgets the address that the member had reported, because the configuration is more
// recent.
func (n *peerTable) keep(members []kv.Member, moved func(id string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, x := range n.by {
		if !slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == id }) {
			delete(n.by, id)
		} else if moved(id) {
			x.addr = ""
		}
	}
	for _, m := range members {
		if x := n.of(m.ID); x.listed.IsZero() {
			x.listed = time.Now()
		}
	}
}

// resolve returns the address that a member has reported for itself.
func (n *peerTable) resolve(id string) (addr string, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if x := n.by[id]; x != nil && x.addr != "" {
		return x.addr, true
	}
	return "", false
}

// notReached describes the members whose last request failed. cause is kv.ErrWrongCluster if one of
// them belongs to another cluster, and nil otherwise.
func (n *peerTable) notReached() (text string, cause error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var parts []string
	for id, x := range n.by {
		if x.err == nil {
			continue
		}
		parts = append(parts, id+": "+dial.Cause(x.err.Error()))
		if errors.Is(wireerr.FromStatus(x.err), kv.ErrWrongCluster) {
			cause = kv.ErrWrongCluster
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, "; "), cause
}
