package session

import (
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// ErrLost means that the state machine does not know the session, because it was evicted or because
// another process has opened one with the same ID.
var ErrLost = errors.New("session lost")

// Check returns an error if a batch was refused. Its bool argument reports whether earlier attempts
// may have applied the batch. The bool that it returns also covers this attempt.
//
// Invariant: an outcome never becomes more certain. If a copy is refused, that copy was not
// applied, but an earlier one may have been.
func Check(res *command.BatchResult, maybe bool) (*command.BatchResult, bool, error) {
	switch res.Status {
	case command.Applied:
		return res, false, nil
	case command.UnknownSession:
		return nil, maybe, ErrLost
	case command.OutsideWindow:
		return nil, maybe, fmt.Errorf("%w: the batch number is more than %d above the low-water mark", kv.ErrInvalidArgument, command.SessionWindow)
	case command.BelowLowWater:
		return nil, true, fmt.Errorf("%w: the result was already acknowledged and is no longer kept", kv.ErrOutcomeUnknown)
	case command.Forgotten:
		return nil, true, ErrLost // a retry would have the same result
	}
	return nil, maybe, fmt.Errorf("batch refused with status %d", res.Status)
}
