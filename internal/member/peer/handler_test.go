package peer

import (
	"errors"
	"testing"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// TestForwardRefusesLeaderOnlyOps checks that a member refuses forwarded operations that only the
// leader's lessor may create, and Grants that could be applied twice.
func TestForwardRefusesLeaderOnlyOps(t *testing.T) {
	session := command.SessionID{1}
	for _, x := range []struct {
		session command.SessionID
		op      command.Op
		fine    bool
	}{
		{session, command.Op{Kind: command.Grant, Lease: 1, TTL: 1000}, true},
		{session, command.Op{Kind: command.Revoke, Lease: 1}, true},
		{session, command.Op{Kind: command.Revoke, Lease: 1, Term: 3, Generation: 3}, false},
		{session, command.Op{Kind: command.Renew, Lease: 1, Term: 3, Generation: 3}, false},
		{command.NoSession, command.Op{Kind: command.Grant, Lease: 1, TTL: 1000}, false},
		{command.NoSession, command.Op{Kind: command.Revoke, Lease: 1}, false},
		{command.NoSession, command.Op{Kind: command.Revoke, Lease: 1, Term: 3, Generation: 3}, false},
		{command.NoSession, command.Op{Kind: command.Renew, Lease: 1, Term: 3, Generation: 3}, false},
	} {
		raw := command.AppendOp(command.AppendBatchHeader(nil, x.session, 1, 0, 1), &x.op)
		if err := checkBatch(raw, "b", 1<<20); (err == nil) != x.fine || !x.fine && !errors.Is(err, kv.ErrInvalidArgument) {
			t.Errorf("%v with term %d, in a session: %v: %v", x.op.Kind, x.op.Term, x.session == session, err)
		}
	}
}
