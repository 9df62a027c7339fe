package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Store is the store that a Guard protects. The Guard also uses the following methods if the store
// has them:
//
//	IsMonotonic() bool             passed on to raft
//	BytesFrom(index uint64) int64  for TrailingBytes and PinBytes
//	WritesBounded() bool           true if the store itself abandons writes that hang
//	OnFailure(func(error))         reports fatal errors that happen in the background
//	Close() error                  called by the Guard's Close
type Store interface {
	raft.LogStore
	raft.StableStore
}

// GuardOptions configures a Guard. If a field is zero, its documented default applies.
type GuardOptions struct {
	// Logger receives the fatal error and reports of lost pins. By default, nothing is logged.
	Logger *slog.Logger
	// OnFatal is called once, with the first fatal error, on the goroutine on which the error
	// occurred. It must not block or wait for raft. It may be nil.
	OnFatal func(error)
	// Deadline limits each call to the store. 0 means DefaultWriteDeadline, and a negative value means
	// no limit.
	Deadline time.Duration
	// TrailingBytes is how much of the newest part of the log is kept when raft compacts it, for
	// followers that are lagging behind. 0 means DefaultTrailingBytes, and a negative value means
	// none.
	TrailingBytes int64
	// PinBytes is how much of the log a pin may keep. 0 means DefaultPinBytes, and a negative value
	// means no limit.
	PinBytes int64
	// PinTimeout is how long a pin lasts without making progress. 0 means DefaultPinTimeout, and a
	// negative value means forever.
	PinTimeout time.Duration
	// Floor records what the store has promised; see [Guard.CheckFloor]. The Guard writes it whenever
	// the term or vote changes, before the end of the log is truncated, at most once per second while
	// the log grows, and on Close, which also closes the Floor. nil means that there is no floor.
	Floor *Floor
	// Applied returns the state machine's applied index, for the floor. It may be called on any
	// goroutine and must not block. It may be nil.
	Applied func() uint64
}

const (
	// DefaultTrailingBytes lets a follower that was briefly away catch up from the log. A larger value
	// would slow down restarts, which read these entries even though they do not need them.
	DefaultTrailingBytes = 16 << 20
	// DefaultPinBytes corresponds to an hour of writes at a moderate rate. A follower that needs more
	// is slower than the writers and would never catch up.
	DefaultPinBytes = 1 << 30
	// DefaultPinTimeout is well above the longest pause in a healthy follower's progress, which occurs
	// when it restarts and opens a received snapshot.
	DefaultPinTimeout = time.Minute
)

func (o GuardOptions) withDefaults() GuardOptions {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Deadline == 0 {
		o.Deadline = DefaultWriteDeadline
	}
	if o.TrailingBytes == 0 {
		o.TrailingBytes = DefaultTrailingBytes
	}
	if o.PinBytes == 0 {
		o.PinBytes = DefaultPinBytes
	}
	if o.PinTimeout == 0 {
		o.PinTimeout = DefaultPinTimeout
	}
	return o
}

var (
	_ raft.LogStore          = (*Guard)(nil)
	_ raft.StableStore       = (*Guard)(nil)
	_ raft.MonotonicLogStore = (*Guard)(nil)
)

// Guard is a store for raft that never returns an error after which raft would panic or continue in
// an incorrect state. It does return errors that are normal results, such as raft.ErrLogNotFound.
//
// Before Start, the Guard returns errors unchanged. After that, the first error is fatal: the Guard
// passes it to OnFatal and ends the calling goroutine with runtime.Goexit. Every later call also
// ends its goroutine. For this reason, only goroutines that may end, such as raft's own, may call
// the LogStore and StableStore methods. All other methods can be called on any goroutine.
//
// raft's goroutines run their deferred functions, so a leader steps down, futures fail, and
// Shutdown().Error() returns. If raft is called after that, the resulting future may never
// complete.
//
// The transport must refuse pipelines (raft.ErrPipelineReplicationNotSupported), because raft's
// pipelineReplicate would leak a goroutine. Heartbeats must go to the transport's Consumer.
//
// A read that hangs does not return until the disk responds, and Shutdown().Error() waits for it.
type Guard struct {
	store       Store
	opts        GuardOptions
	failed      *failure
	armed       atomic.Bool
	closed      atomic.Bool
	worker      *worker      // runs writes, unless the store limits them itself
	sizer       sizer        // nil if the store does not count bytes
	floorWriter *floorWriter // writes the floor; nil if there is none
	pins        pins
	// tornVote is set while the stored candidate may belong to an older vote than the stored term.
	tornVote atomic.Bool

	closeOnce sync.Once
	closeErr  error
	closing   []<-chan struct{} // closed as the parts end, which may be after Close if the disk hangs
}

// A Store may have these methods of Log.
type (
	sizer           interface{ BytesFrom(index uint64) int64 }
	boundedWriter   interface{ WritesBounded() bool }
	failureReporter interface{ OnFailure(func(error)) }
	lateCloser      interface{ filesClosed() <-chan struct{} } // a Store that embeds a Log has it too
)

// NewGuard wraps store. Closing the Guard closes the store and the floor.
func NewGuard(store Store, o GuardOptions) *Guard {
	o = o.withDefaults()
	g := &Guard{store: store, opts: o, failed: newFailure(o.Logger, o.OnFatal)}
	g.sizer, _ = store.(sizer)
	bounded, ok := store.(boundedWriter)
	if o.Deadline > 0 && (!ok || !bounded.WritesBounded()) {
		g.worker = startWorker(g.failed)
	}
	if o.Floor != nil {
		g.floorWriter = startFloorWriter(o, g.failed)
	}
	if s, ok := store.(failureReporter); ok {
		s.OnFailure(g.Fail)
	}
	return g
}

// Arm makes errors fatal from now on. Start calls it.
func (g *Guard) Arm() { g.armed.Store(true) }

// Start arms the Guard and runs fn, which should call raft.NewRaft, on a new goroutine. NewRaft
// reads from the store, panics on some errors, and starts goroutines before it returns. If the
// Guard ends fn, Start returns the fatal error. If fn panics, Start returns the panic as an error.
func (g *Guard) Start(fn func() error) error {
	g.Arm()
	result := make(chan error, 1)
	go func() {
		err, returned := error(nil), false
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("raft log: panic: %v\n%s", p, debug.Stack())
			} else if !returned {
				err = cmp.Or(g.failed.err(), ErrClosed)
			}
			result <- err
		}()
		err = fn()
		returned = true
	}()
	return <-result
}

// Fail records err as the fatal error, unless there already is one. It is meant for errors outside
// the store, such as a failure of the state machine.
func (g *Guard) Fail(err error) { g.failed.fail(err) }

// Err returns the fatal error, or nil.
func (g *Guard) Err() error { return g.failed.err() }

// Close waits for the current write and closes the store, if it has a Close method. Call it after
// raft has shut down, because any later call from raft ends the calling goroutine. Calling Close
// again returns the same result.
func (g *Guard) Close() error {
	g.closeOnce.Do(func() { g.closeErr = g.close() })
	return g.closeErr
}

func (g *Guard) close() error {
	g.closed.Store(true)
	if g.worker != nil {
		g.worker.stop()
		g.closing = append(g.closing, g.worker.ended)
	}
	var floorErr error
	if g.floorWriter != nil {
		floorErr = g.floorWriter.close()
		g.closing = append(g.closing, g.floorWriter.released)
	}
	closer, ok := g.store.(io.Closer)
	if !ok {
		return cmp.Or(g.failed.err(), floorErr)
	}
	released := make(chan struct{})
	if own, ok := g.store.(lateCloser); ok {
		g.closing = append(g.closing, own.filesClosed())
	} else {
		g.closing = append(g.closing, released)
	}
	closeStore := func() error {
		err := closer.Close()
		if !errors.Is(err, ErrStalled) { // otherwise the store has left its files open
			close(released)
		}
		return err
	}
	if err := g.failed.err(); errors.Is(err, ErrStalled) {
		go func() { // may wait until the disk recovers
			if g.worker != nil {
				<-g.worker.ended
			}
			closeStore()
		}()
		return err
	}
	return cmp.Or(closeStore(), floorErr)
}

// Blocked reports whether a hanging disk still keeps files open. Close must have returned.
func (g *Guard) Blocked() bool {
	for _, ended := range g.closing {
		select {
		case <-ended:
		default:
			return true
		}
	}
	return false
}

// leave handles an error from the store. If the Guard is armed, leave ends the goroutine instead of
// returning.
func (g *Guard) leave(op string, err error) error {
	if !g.closed.Load() && !errors.Is(err, ErrClosed) {
		if !g.armed.Load() {
			return err
		}
		err = g.failed.fail(fmt.Errorf("%s: %w", op, err))
	}
	if g.armed.Load() {
		runtime.Goexit()
	}
	return err
}

// ready ends the call if the Guard is closed or has failed.
func (g *Guard) ready(op string) error {
	if g.closed.Load() {
		return g.leave(op, ErrClosed)
	}
	if err := g.failed.err(); err != nil {
		return g.leave(op, err)
	}
	return nil
}

// read calls fn. If fn exceeds the deadline, read records a fatal error but keeps waiting.
func (g *Guard) read(op string, fn func() error) error {
	if err := g.ready(op); err != nil {
		return err
	}
	defer g.failed.begin(op, g.opts.Deadline).end()
	err := fn()
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || isKeyNotFound(err) {
		return err
	}
	return g.leave(op, err)
}

func isKeyNotFound(err error) bool { return err.Error() == ErrKeyNotFound.Error() }

// write calls fn. If fn exceeds the deadline, write fails without waiting for it any longer.
func (g *Guard) write(op string, fn func() error) error {
	if err := g.ready(op); err != nil {
		return err
	}
	var err error
	if g.worker != nil {
		err = g.worker.do(op, g.opts.Deadline, fn)
	} else {
		err = fn()
	}
	if err != nil {
		return g.leave(op, err)
	}
	return nil
}
