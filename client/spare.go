package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/replkv/replkv/internal/base/wait"
)

// This file adds connections while calls take all streams that a proxy allows. gRPC would make the
// further calls wait, a round trip for each hundred.
//
// No call waits for a spare link, because the other side may allow no further connection, or give it
// to a member that does not work.

const (
	// maxSpares limits the spare links of an endpoint.
	maxSpares = 32
	// spareIdleTime is after how long gRPC closes one without calls. A NAT or a balancer may forget an
	// idle connection without saying so.
	spareIdleTime = 30 * time.Second
)

// spares is the state of an endpoint's search for spare links.
type spares struct {
	adding bool          // a link is on trial, or one has just failed
	added  chan struct{} // closed when the next one has been added; may be nil
}

// fullLocked reports whether gRPC would make a further call on l wait for a stream.
func (l *link) fullLocked() bool { return !l.other.allows(l.calls + 1) }

// spareLocked returns the link with the fewest calls. If even that is full, it tries to add one, and
// also returns a channel that is closed if that succeeds.
func (e *endpoint) spareLocked() (best *link, added <-chan struct{}) {
	best = e.main
	n := 0
	for _, l := range e.links {
		if l.spare && l.conn.GetState() != connectivity.Ready { // its next connection may lead to another member
			l.retired = true
		}
		if !l.spare || l.retired {
			continue
		}
		n++
		if l.calls < best.calls || best.fullLocked() && !l.fullLocked() {
			best = l
		}
	}
	if !best.fullLocked() || n >= maxSpares || e.closed {
		return best, nil
	}
	if e.spares.added == nil {
		e.spares.added = make(chan struct{})
	}
	if !e.spares.adding {
		if fresh, err := e.dialTrialLocked(grpc.WithIdleTimeout(spareIdleTime)); err == nil {
			e.spares.adding = true
			go e.addSpare(fresh)
		}
	}
	return best, e.spares.added
}

// servesLike reports whether l can take the calls of main. Its probe has no caller's values, so that
// no user depends on the rights of another. A server may refuse such a probe, but so would a member
// that has not joined. A refusal therefore counts only from the address of main.
func (l *link) servesLike(main *link) bool {
	if l.connect(l.e.c.ctx, connectTimeout) != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(l.e.c.ctx, connectTimeout)
	defer cancel()
	err := l.probe(ctx)
	return err == nil || isRefusal(err) && l.other.addr.Load() == main.other.addr.Load()
}

// addSpare makes fresh a spare link if it answers a probe.
func (e *endpoint) addSpare(fresh *link) {
	works := fresh.servesLike(e.link())
	e.change(func() {
		fresh.calls--
		if works {
			fresh.spare = true
			fresh.retired = false
			close(e.spares.added)
			e.spares = spares{}
		}
	})
	if !works {
		wait.Pause(e.c.ctx, nil, reconnectPause)
		e.change(func() { e.spares.adding = false })
	}
}
