package replkvotel

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// kinds names the errors of calls. An error can match several, so the more telling ones come first.
var kinds = []struct {
	err  error
	name string
}{
	{kv.ErrUnknownIndex, "ErrUnknownIndex"},
	{kv.ErrIndexNotReady, "ErrIndexNotReady"},
	{kv.ErrInvalidCursor, "ErrInvalidCursor"},
	{kv.ErrUndecodable, "ErrUndecodable"},
	{kv.ErrPermissionDenied, "ErrPermissionDenied"},
	{kv.ErrClosed, "ErrClosed"},
	{kv.ErrRemoved, "ErrRemoved"},
	{kv.ErrNoLeader, "ErrNoLeader"},
	{kv.ErrOverloaded, "ErrOverloaded"},
	{kv.ErrQuota, "ErrQuota"},
	{context.DeadlineExceeded, "DeadlineExceeded"},
	{context.Canceled, "Canceled"},
	{kv.ErrNotFound, "ErrNotFound"},
	{kv.ErrConflict, "ErrConflict"},
	{kv.ErrLeaseNotFound, "ErrLeaseNotFound"},
	{kv.ErrCompacted, "ErrCompacted"},
	{kv.ErrFutureRevision, "ErrFutureRevision"},
	{kv.ErrTooLarge, "ErrTooLarge"},
	{kv.ErrNotInteger, "ErrNotInteger"},
	{kv.ErrOverflow, "ErrOverflow"},
	{kv.ErrTxnTooOld, "ErrTxnTooOld"},
	{kv.ErrResultDropped, "ErrResultDropped"},
	{kv.ErrUpgradeNeeded, "ErrUpgradeNeeded"},
	{kv.ErrReadOnly, "ErrReadOnly"},
	{kv.ErrSessionNotFound, "ErrSessionNotFound"},
	{kv.ErrWrongCluster, "ErrWrongCluster"},
	{kv.ErrStaleIdentity, "ErrStaleIdentity"},
	{kv.ErrFormatTooNew, "ErrFormatTooNew"},
	{kv.ErrCorrupt, "ErrCorrupt"},
	{kv.ErrInvalidArgument, "ErrInvalidArgument"},
	{kv.ErrInvalidConfig, "ErrInvalidConfig"},
	{kv.ErrOutcomeUnknown, "ErrOutcomeUnknown"},
}

// errorType returns the kind of an error. It never uses the error's text, which may quote keys,
// values, or other data of the application.
func errorType(err error) string {
	if _, ok := errors.AsType[*kv.UniqueError](err); ok {
		return "UniqueError"
	}
	for _, kind := range kinds {
		if errors.Is(err, kind.err) {
			return kind.name
		}
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return fmt.Sprintf("%T", err)
}
