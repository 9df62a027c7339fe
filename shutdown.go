package replkv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// This file stops the application's gRPC server together with the store.

// shutdownWithLimit stands in for a missing deadline. It fits into Kubernetes' grace period.
const shutdownWithLimit = 25 * time.Second

// ShutdownWith stops the application's gRPC server gracefully, and then does what [DB.Shutdown]
// does. Running handlers can still use the store, and the watches of the store's clients continue
// on other members. End the application's own endless streams first. Allow 25 s, which is also the
// limit if ctx has no deadline. The server also waits for a client that has stopped reading, and up
// to 10 s for an unfinished handshake.
//
// The store waits for the handlers for at most half of the time that is left. After that, their
// calls of the store return ErrClosed. If the server is still busy when ctx is done, ShutdownWith
// cancels its calls, and returns ctx's error without waiting for the handlers.
//
// Without a quorum, writes in progress can hold up the stop until ctx is done. A cluster with an
// archive gives them only half of the remaining time, and then uploads the acknowledged writes. The
// others may fail with ErrOutcomeUnknown, even if ShutdownWith returns nil.
//
// If srv also serves the peers, the member first hands over its vote and its leadership. Handlers
// can then use the store for about 6 s, provided that the other members keep their leader and have
// a quorum by themselves. Without [ServerOptions] and [LimitListener], ShutdownWith cannot see when
// the handlers of such a server have finished, and takes about 8 s.
//
// A second call waits for the first, and also returns its error. If its own ctx is done earlier, it
// stops waiting and closes the store. As in Shutdown, ctx does not limit the wait for the disk.
//
// The server's Serve method can return before ShutdownWith has finished, so wait for ShutdownWith
// before you call [DB.Close]. In a cluster, Close ends the handlers' use of the store, and waits up
// to 5 s for ShutdownWith. If Close then cuts the handover off, the error matches ErrClosed.
//
// gRPC cannot stop the calls of [grpc.Server.ServeHTTP] gracefully, and cancels them.
func (db *DB) ShutdownWith(ctx context.Context, srv *grpc.Server) error {
	if srv == nil {
		return fmt.Errorf("replkv: ShutdownWith: %w: the gRPC server is nil", ErrInvalidArgument)
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, shutdownWithLimit)
		defer cancel()
	}
	first := &drainCall{done: make(chan struct{})}
	if db.firstDrain.CompareAndSwap(nil, first) {
		defer close(first.done)
		first.err = db.shutdownWith(ctx, srv)
		if first.cutOff.Load() {
			first.err = errors.Join(errCutOff, first.err)
		}
		return first.err
	}
	err := db.firstDrain.Load().wait(ctx)
	return cmp.Or(err, db.shutdownWith(ctx, srv)) // ctx may have ended first, or srv may be another server
}

// drainCall is the first call of ShutdownWith. A second one that ran beside it would end the append
// stream that the handlers need, and cut off the wait for the archive.
type drainCall struct {
	done chan struct{}
	err  error // set before done is closed

	askedToLeave atomic.Bool // Group.Leave has returned, and reported any failure itself
	cutOff       atomic.Bool // Close has stopped waiting before the handover was complete
}

var errCutOff = fmt.Errorf("replkv: ShutdownWith: %w: Close was called before this member had handed over its vote and its leadership; wait for ShutdownWith first", ErrClosed)

// closeDrainLimit is how long Close waits for ShutdownWith.
const closeDrainLimit = 5 * time.Second

// awaitDrain ends all calls, and gives a running ShutdownWith time for its handover. Serve returns
// before that, and a deferred Close usually follows. It returns false if there is nothing to wait for.
func (db *DB) awaitDrain() bool {
	drain := db.firstDrain.Load()
	if drain == nil || db.ctx.Err() != nil || db.abandoned.Load() || len(db.members.Members()) < 2 {
		return false
	}
	db.stopServing(ErrClosed)
	if wait.Pause(db.ctx, nil, closeDrainLimit) != nil {
		return true
	}
	_, _, leads := db.node.Leader()
	if !drain.askedToLeave.Load() || (leads && !db.isSoleVoter()) {
		drain.cutOff.Store(true)
		db.log.Warn("closing before ShutdownWith has handed over this member's vote and leadership", "waited", closeDrainLimit)
	} else if db.uploader != nil && db.stopper.Load() == stoppedByShutdown { // the process may end before ShutdownWith can say so
		db.log.Warn("closing before ShutdownWith has finished, so the archive may lack writes", "waited", closeDrainLimit)
	}
	return true
}

// leave hands over the member's vote for ShutdownWith.
func (db *DB) leave(ctx context.Context) error {
	asked := &db.firstDrain.Load().askedToLeave
	asked.Store(false) // a newcomer makes the member ask again
	defer asked.Store(true)
	return db.members.Leave(ctx)
}

// wait returns the call's error, or nil if ctx is done first.
func (c *drainCall) wait(ctx context.Context) error {
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return nil
	}
}

// shutdownWith implements ShutdownWith. ctx must have a deadline.
func (db *DB) shutdownWith(ctx context.Context, srv *grpc.Server) error {
	db.clients().endPolls()
	db.members.Stop()
	leave := db.leave
	_, shared := srv.GetServiceInfo()[peerpb.Peer_ServiceDesc.ServiceName]
	if shared && len(db.members.Members()) > 1 && db.ctx.Err() == nil && db.stopper.Load() != stoppedByClose {
		unreplaced := db.stepAside(ctx)
		leave = func(context.Context) error { return unreplaced }
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		srv.GracefulStop()
	}()
	db.clients().dismiss(ErrClosed)
	db.awaitHandlers(ctx, stopped, shared)
	writes := db.ctx
	if db.uploader != nil && !db.isSoleVoter() {
		// Handlers may have begun writes after the quorum was gone. Those must leave time for the archive.
		var cancel context.CancelFunc
		writes, cancel = context.WithTimeout(writes, halfLeft(ctx))
		defer cancel()
	}
	err := db.shutdown(ctx, writes, leave)
	select {
	case <-stopped:
	case <-ctx.Done():
	}
	select {
	case <-stopped:
		return err
	default:
		go srv.Stop() // it waits for handshakes, and with grpc.WaitForHandlers for the handlers
		return errors.Join(err, fmt.Errorf("replkv: ShutdownWith: canceled the server's remaining calls: %w", kv.Ended(ctx)))
	}
}

// stepAside does all that needs new calls from the peers, which a stopping server refuses. The
// member then follows the leader through one fresh append stream. The error is that of Leave.
func (db *DB) stepAside(ctx context.Context) error {
	if !db.isSoleVoter() { // it would seal the leases, which the handlers still use
		db.recordLeases(ctx, recordLimit)
	}
	for {
		unreplaced := db.leave(ctx)
		_ = db.members.Resign(ctx) // shutdown tries again, and reports the error
		if _, _, leads := db.node.Leader(); !leads {
			db.trans.RenewAppends()
			db.awaitAppends(ctx, timeouts.FirstStream)
		}
		if unreplaced != nil || !db.members.MustLeaveAgain(false) { // the last upload has yet to begin
			return unreplaced
		}
	}
}

// awaitAppends returns the context of the leader's append stream, or nil if it opens none.
func (db *DB) awaitAppends(ctx context.Context, timeout timeouts.Multiple) context.Context {
	ctx, cancel := context.WithTimeout(ctx, min(halfLeft(ctx), db.busy.Allow(timeout.Of(db.cfg.ElectionTimeout))))
	defer cancel()
	return db.trans.AwaitAppends(ctx)
}

// halfLeft returns half of the time until the deadline, which ctx must have.
func halfLeft(ctx context.Context) time.Duration {
	end, _ := ctx.Deadline()
	return time.Until(end) / 2
}

// awaitHandlers returns when the handlers of a stopping server no longer need the store, or the
// store cannot serve them any longer.
func (db *DB) awaitHandlers(ctx context.Context, stopped <-chan struct{}, shared bool) {
	ctx, cancel := context.WithTimeout(ctx, halfLeft(ctx))
	defer cancel()
	if shared { // the append stream keeps the server from stopping; it ends with the store
		go func() {
			defer cancel()
			stream := db.trans.AwaitAppends(ctx)
			for stream != nil && !netlimit.AwaitOnlyPeers(stream) {
				stream = db.awaitAppends(ctx, timeouts.NextStream) // gRPC accepts calls until all handshakes have ended
			}
		}()
	}
	select {
	case <-stopped:
	case <-ctx.Done():
	case <-db.serving.Done():
	}
}

// remoteClients ends the endless calls of the store's clients, which GracefulStop would wait for.
type remoteClients struct {
	once    sync.Once
	served  context.Context // a child of DB.serving
	dismiss context.CancelCauseFunc

	polls    context.Context // a child of served, which ends as soon as the store begins to shut down
	endPolls context.CancelFunc
	servers  sync.Map // see web.Handler.Shutdowns
}

func (db *DB) clients() *remoteClients {
	c := &db.remoteClients
	c.once.Do(func() {
		c.served, c.dismiss = context.WithCancelCause(db.serving)
		c.polls, c.endPolls = context.WithCancel(c.served)
	})
	return c
}
