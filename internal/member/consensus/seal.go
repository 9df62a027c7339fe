package consensus

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// seal ends the writes of callers on a leader that goes on working for the archive. Those writes
// are the batches with a session, whether they come from this member, from a remote client, or from
// a non-voter.
type seal struct {
	check  func() error // see Voter.CheckMajority
	closed atomic.Bool
	writes atomic.Int64 // that have passed the seal, and have no answer yet
}

var errSealed = fmt.Errorf("%w: the last leader is stopping", kv.ErrClosed)

// submit calls do, unless the seal refuses the batch.
func (s *seal) submit(ctx context.Context, batch command.Draft, do func(context.Context, command.Draft) Answer) Answer {
	if bytes.HasPrefix(batch.Head, command.NoSession[:]) {
		return do(ctx, batch)
	}
	s.writes.Add(1) // before the check, so that Seal waits for each write that passes it
	defer s.writes.Add(-1)
	if s.closed.Load() {
		return Answer{Err: notDone(errSealed)}
	}
	if s.check != nil {
		if err := s.check(); err != nil {
			return Answer{Err: notDone(err)}
		}
	}
	return do(ctx, batch)
}

// Seal makes this member refuse all writes of callers for good. It waits for those in progress,
// until ctx is done. The state then has every write that is ever acknowledged. The member's own
// commands still work.
func (n *Node) Seal(ctx context.Context) {
	n.seal.closed.Store(true)
	for n.seal.writes.Load() > 0 && wait.Pause(ctx, nil, time.Millisecond) == nil {
	}
}

// Sealed reports whether Seal has been called.
func (n *Node) Sealed() bool { return n.seal.closed.Load() }
