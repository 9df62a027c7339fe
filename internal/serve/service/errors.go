package service

import (
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
)

// invalid returns an INVALID_ARGUMENT error for a refused request.
func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{kv.ErrInvalidArgument}, args...)...)
}

// notDone returns the status for a call that changed nothing: a read, or a write that was refused
// before it reached the backend. An outcome set by the backend is kept.
func notDone(op string, err error) error {
	if _, ok := errors.AsType[*kv.Error](err); !ok {
		err = &kv.Error{Op: op, Outcome: kv.OutcomeNotDone, Err: err}
	}
	return wire.ToStatus(err)
}

// writeError returns the status for a write that reached the backend. The outcome is unknown unless
// the backend has set one.
func writeError(op string, err error) error {
	if _, ok := errors.AsType[*kv.Error](err); !ok {
		err = &kv.Error{Op: op, Err: err}
	}
	return wire.ToStatus(err)
}
