package kv

import (
	"context"
	"errors"
)

// httpStatuses has the first match for each error. Package net/http would make every program
// larger.
var httpStatuses = []struct {
	status int
	errs   []error
}{
	{503, []error{ErrOutcomeUnknown, context.DeadlineExceeded, context.Canceled}}, // an Update that has kept conflicting matches ErrConflict, too
	{404, []error{ErrNotFound, ErrLeaseNotFound, ErrMemberNotFound}},
	{409, []error{ErrConflict, ErrNotInteger, ErrOverflow, ErrUnsafeChange}},
	{400, []error{ErrInvalidArgument, ErrFutureRevision}},
	{503, []error{ErrNoLeader}}, // the service's own credential may have expired, which is not the fault of its caller
	{403, []error{ErrPermissionDenied}},
	{410, []error{ErrCompacted}},
	{413, []error{ErrTooLarge}},
	{429, []error{ErrOverloaded}},
	{507, []error{ErrQuota}},
	{503, []error{ErrClosed, ErrRemoved, ErrTxnTooOld, ErrSessionNotFound, ErrIndexNotReady, ErrUnknownIndex, ErrUpgradeNeeded}},
}

// HTTPStatus returns the status with which a web service should answer after a call has returned
// err.
//
//	200  nil
//	400  ErrInvalidArgument, ErrInvalidCursor, ErrFutureRevision
//	403  ErrPermissionDenied
//	404  ErrNotFound, ErrLeaseNotFound
//	409  ErrConflict, *UniqueError, ErrNotInteger, ErrOverflow
//	410  ErrCompacted
//	413  ErrTooLarge
//	429  ErrOverloaded
//	503  ErrNoLeader, ErrClosed, ErrOutcomeUnknown, an ended context, an index that is not ready or unknown
//	507  ErrQuota
//	500  everything else
//
// Only 429, 503 and 507 can go away by themselves. After 503, a write may have been applied.
func HTTPStatus(err error) int {
	if err == nil {
		return 200
	}
	for _, s := range httpStatuses {
		for _, e := range s.errs {
			if errors.Is(err, e) {
				return s.status
			}
		}
	}
	if isDuplicate(err) {
		return 409
	}
	return 500
}
