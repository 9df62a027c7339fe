package workload

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
)

// client is a single caller. It uses the same member for a while, even if that member does not
// respond, so some clients keep calling a deposed leader.
type client struct {
	r      *Load
	number int
	rng    *rand.Rand
	member int
	remote concurrency.Store // nil if the client calls a single member
}

func (r *Load) newClient() *client {
	r.clients++
	return &client{r: r, number: r.clients, rng: r.random(streamClients + uint64(r.clients))}
}

// newCaller returns a client, which may be a remote one.
func (r *Load) newCaller() *client {
	c := r.newClient()
	if r.cfg.Dial != nil && c.rng.IntN(2) == 0 {
		var err error
		if c.remote, err = r.cfg.Dial(); err != nil {
			r.fail("dial: %v", err)
		}
	}
	return c
}

// store returns the store that the client calls, and a name for it.
func (c *client) store() (s concurrency.Store, id string) {
	if c.remote != nil {
		return c.remote, "remote"
	}
	return c.db()
}

// db returns the member that the client is currently using.
func (c *client) db() (concurrency.Store, string) {
	if c.rng.IntN(20) == 0 {
		c.move()
	}
	for members := c.r.cfg.Cluster; ; c.move() {
		if db, id := members.Member(c.member % members.Len()); db != nil {
			return db, id
		}
	}
}

// move selects another member, preferably the leader.
func (c *client) move() {
	c.member = c.rng.IntN(c.r.cfg.Cluster.Len())
	if c.rng.IntN(3) == 0 {
		if i, ok := c.r.cfg.Cluster.Leader(); ok {
			c.member = i
		}
	}
}

// stopped reports whether a member in this process has stopped.
func stopped(s concurrency.Store) bool {
	db, ok := s.(*replkv.DB)
	return ok && db.Err() != nil
}

// excused reports whether err is one that the faults explain. See Config.Excused.
func (r *Load) excused(err error) bool {
	return slices.ContainsFunc(r.cfg.Excused, func(e error) bool { return errors.Is(err, e) })
}

// do runs an operation and records it.
func (c *client) do(ctx context.Context, op *Op, call func(ctx context.Context, db concurrency.Store) error) error {
	db, id := c.store()
	op.Client, op.Member = c.number, id
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	c.r.hist.begin(op)
	err := call(ctx, db)
	c.r.hist.end(op, err)
	c.named(ctx, op.Kind, err)
	if err != nil && !told(err) {
		if c.rng.IntN(2) == 0 {
			c.move()
		}
		if op.Outcome == replkv.OutcomeUnknown && !errors.Is(err, replkv.ErrOutcomeUnknown) && op.Writes() {
			c.r.fail("an error with an unknown outcome does not match ErrOutcomeUnknown: %v", op)
		}
	}
	return err
}

// named checks that a remote client receives errors that it can act on. If a member has stopped,
// the error must say so, but does not have to say why. A member in this process reports both.
func (c *client) named(ctx context.Context, what string, err error) {
	if err == nil || c.remote == nil || ctx.Err() != nil || err == errPoor || c.r.excused(err) {
		return
	}
	cause := err
	if e, ok := errors.AsType[*replkv.Error](err); ok {
		cause = e.Err // only check the wrapped error, because the outcome alone does not help the client
	}
	for _, name := range names {
		if errors.Is(cause, name) {
			return
		}
	}
	c.r.fail("remote client %d got an unclassified error: %s: %v", c.number, what, err)
}

// names lists the errors that a remote client may receive before its ctx is done.
var names = []error{
	replkv.ErrNotFound, replkv.ErrConflict, replkv.ErrLeaseNotFound, replkv.ErrCompacted, replkv.ErrFutureRevision, replkv.ErrTxnTooOld,
	replkv.ErrNoLeader, replkv.ErrClosed, replkv.ErrOverloaded, replkv.ErrOutcomeUnknown, replkv.ErrSessionNotFound,
	replkv.ErrRemoved, replkv.ErrStaleIdentity, context.DeadlineExceeded, // the server's ctx may expire first
}

// told reports whether an error is a regular result that depends on the stored data, such as a
// conflict.
func told(err error) bool {
	return errors.Is(err, replkv.ErrConflict) || errors.Is(err, replkv.ErrNotFound) || errors.Is(err, replkv.ErrLeaseNotFound) || errors.Is(err, replkv.ErrCompacted)
}

// timeout returns how long the client waits for a response.
func (c *client) timeout() time.Duration {
	if c.rng.IntN(4) == 0 {
		return time.Duration(1+c.rng.Int64N(int64(4*c.r.cfg.Delay/time.Millisecond)+10)) * time.Millisecond // often too short
	}
	return time.Duration(100+c.rng.IntN(8000)) * time.Millisecond
}

// rest pauses between operations. Without pauses, virtual time would not advance.
func (c *client) rest(ctx context.Context) {
	wait.Pause(ctx, nil, time.Millisecond+time.Duration(c.rng.Int64N(int64(c.r.cfg.Pause))))
}
