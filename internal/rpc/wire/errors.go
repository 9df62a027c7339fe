// Package wire has what both ends of a gRPC call must agree on, and the buffers of their codecs.
// Packages transport and client use it, and so do the services that answer them.
//
// It sends the errors in package kv as a gRPC code and a replkv.v1.ErrorDetail, from which the
// receiver restores the cause, the operation, the outcome and the leader.
//
// Invariant: the outcome of a write never becomes more certain on the way. An error without a
// detail has an unknown outcome. The only exception is UNIMPLEMENTED, which means that no server
// has executed the call.
package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// ErrNoSpace is the error for an operation in a batch (KV.Write) that was not executed, because the
// operations before it required too much work. Package client resends the operation in a later
// batch.
var ErrNoSpace = fmt.Errorf("%w: the batch has no room for this operation; send it in another batch", kv.ErrOverloaded)

// table maps each sentinel error to its gRPC code and its reason. The first row that matches an
// error is used. ErrOutcomeUnknown comes last, because any kv.Error can match it. The reasons are
// part of the protocol: rows may be added, but never changed.
var table = []struct {
	err    error
	code   codes.Code
	reason string
}{
	{kv.ErrPermissionDenied, codes.PermissionDenied, "PERMISSION_DENIED"}, // first, because it may wrap any error
	{kv.ErrNotFound, codes.NotFound, "NOT_FOUND"},
	{kv.ErrLeaseNotFound, codes.NotFound, "LEASE_NOT_FOUND"},
	{kv.ErrSessionNotFound, codes.NotFound, "SESSION_NOT_FOUND"},
	{kv.ErrConflict, codes.FailedPrecondition, "CONFLICT"}, // not ABORTED, because repeating the same request would not help
	{kv.ErrCompacted, codes.OutOfRange, "COMPACTED"},
	{kv.ErrFutureRevision, codes.OutOfRange, "FUTURE_REVISION"},
	{kv.ErrTooLarge, codes.InvalidArgument, "TOO_LARGE"},
	{kv.ErrInvalidArgument, codes.InvalidArgument, "INVALID_ARGUMENT"},
	{kv.ErrInvalidConfig, codes.FailedPrecondition, "INVALID_CONFIG"},
	{ErrNoSpace, codes.ResourceExhausted, "NO_ROOM"}, // before ErrOverloaded, which it also matches
	{kv.ErrOverloaded, codes.ResourceExhausted, "OVERLOADED"},
	{kv.ErrQuota, codes.ResourceExhausted, "QUOTA"},
	{kv.ErrRemoved, codes.FailedPrecondition, "REMOVED"},
	{kv.ErrMemberNotFound, codes.NotFound, "MEMBER_NOT_FOUND"},
	{kv.ErrUnsafeChange, codes.FailedPrecondition, "UNSAFE_CHANGE"},
	{kv.ErrStaleIdentity, codes.FailedPrecondition, "STALE_IDENTITY"},
	{kv.ErrClosed, codes.Unavailable, "CLOSED"},      // before the reasons why a member stopped, because another member may be able to serve the request
	{kv.ErrNoLeader, codes.Unavailable, "NO_LEADER"}, // before the errors about unreachable members, because another member may be able to reach the leader
	{kv.ErrWrongCluster, codes.FailedPrecondition, "WRONG_CLUSTER"},
	{kv.ErrFormatTooNew, codes.FailedPrecondition, "FORMAT_TOO_NEW"},
	{kv.ErrUpgradeNeeded, codes.FailedPrecondition, "UPGRADE_NEEDED"},
	{kv.ErrDirLocked, codes.FailedPrecondition, "DIR_LOCKED"},
	{kv.ErrCorrupt, codes.DataLoss, "CORRUPT"},
	{kv.ErrAlreadyRegistered, codes.AlreadyExists, "ALREADY_REGISTERED"},
	{kv.ErrTxnTooOld, codes.FailedPrecondition, "TXN_TOO_OLD"},
	{kv.ErrNotInteger, codes.FailedPrecondition, "NOT_INTEGER"},
	{kv.ErrOverflow, codes.OutOfRange, "OVERFLOW"},
	{kv.ErrResultDropped, codes.Unknown, "RESULT_DROPPED"}, // the operation was executed, so use a code that clients do not retry automatically
	{context.DeadlineExceeded, codes.DeadlineExceeded, "DEADLINE_EXCEEDED"},
	{context.Canceled, codes.Canceled, "CANCELED"},
	{kv.ErrOutcomeUnknown, codes.Unknown, "OUTCOME_UNKNOWN"}, // not UNAVAILABLE or ABORTED, because generic clients retry those
}

// maxMessageBytes limits the length of a status message, which gRPC sends in a header.
const maxMessageBytes = 4 << 10

// ToStatus converts err to a gRPC status error with a detail. If err is already a status error and
// does not contain an error from package kv, it is returned unchanged.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	e, isKV := errors.AsType[*kv.Error](err)
	if isKV && e.Err == nil { // otherwise, its Error method would panic
		c := *e
		c.Err = errNoCause
		e, err = &c, &c
	}
	code, reason := classify(err)
	// Whatever has stopped this member, another one can serve the call. Package client and the peers go by the reason.
	if errors.Is(err, kv.ErrClosed) && code != codes.PermissionDenied {
		code = codes.Unavailable
	}
	if _, isStatus := status.FromError(err); isStatus && !isKV && reason == "" {
		return err
	}
	detail := &replkvv1.ErrorDetail{Reason: reason, Outcome: toOutcome(kv.OutcomeOf(err))}
	if isKV {
		detail.Op = clean(e.Op)
		detail.LeaderId, detail.LeaderAddress = clean(e.LeaderID), clean(e.LeaderAddr)
	}
	if c, ok := errors.AsType[*kv.CompactedError](err); ok {
		detail.Revision, detail.CompactedRevision = int64(c.Revision), int64(c.Compacted)
	}
	s, detailErr := status.New(code, message(err)).WithDetails(detail)
	if detailErr != nil { // cannot happen, because all strings are valid UTF-8; without a detail, the outcome is unknown
		return status.Error(codes.Unknown, message(err))
	}
	return s.Err()
}

var errNoCause = errors.New("unspecified error")

func classify(err error) (codes.Code, string) {
	for _, row := range table {
		if errors.Is(err, row.err) {
			return row.code, row.reason
		}
	}
	if s, ok := status.FromError(err); ok && s.Code() != codes.OK {
		return s.Code(), ""
	}
	return codes.Unknown, ""
}

// message returns the text of the cause. The rest of a kv.Error is in the detail.
func message(err error) string {
	if e, ok := err.(*kv.Error); ok {
		err = e.Err
	}
	return clean(err.Error())
}

// clean shortens s and makes it valid UTF-8, because gRPC would otherwise drop the detail, which
// contains the outcome.
func clean(s string) string {
	if len(s) > maxMessageBytes {
		s = s[:maxMessageBytes]
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}

// FromStatus restores the error that was passed to ToStatus, as a *kv.Error. If the status has no
// detail, the error keeps its text and code.
func FromStatus(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := err.(*kv.Error); ok {
		return e
	}
	s, ok := status.FromError(err)
	if !ok {
		return &kv.Error{Err: err}
	}
	for _, d := range s.Details() {
		if detail, ok := d.(*replkvv1.ErrorDetail); ok {
			return restore(err, s, detail)
		}
	}
	return foreign(err, s)
}

func restore(err error, s *status.Status, d *replkvv1.ErrorDetail) error {
	return &kv.Error{
		Op: d.GetOp(), Outcome: fromOutcome(d.GetOutcome()),
		LeaderID: d.GetLeaderId(), LeaderAddr: d.GetLeaderAddress(),
		Err: answer{cause(err, s, d)},
	}
}

// answer marks an error that was returned by the other process.
type answer struct{ error }

func (a answer) Unwrap() error { return a.error }

// Answered reports whether the error was returned by the other process. If not, the call never
// reached that process, or the response was lost.
func Answered(err error) bool {
	_, ok := errors.AsType[answer](err)
	return ok
}

func cause(err error, s *status.Status, d *replkvv1.ErrorDetail) error {
	if d.GetReason() == "COMPACTED" && d.GetCompactedRevision() != 0 {
		return &kv.CompactedError{Revision: kv.Revision(d.GetRevision()), Compacted: kv.Revision(d.GetCompactedRevision())}
	}
	for _, row := range table {
		if row.reason == d.GetReason() {
			return named(s.Message(), row.err)
		}
	}
	return err // the reason is missing, or was added in a later version
}

// foreign converts an error that was not created by ToStatus, but by gRPC, an interceptor or a
// proxy.
func foreign(err error, s *status.Status) error {
	e := &kv.Error{Err: err}
	switch s.Code() {
	case codes.Unimplemented:
		e.Outcome = kv.OutcomeNotDone
	case codes.Canceled:
		e.Err = named(err.Error(), context.Canceled)
	case codes.Unavailable: // a broken connection, or a proxy without a backend
		e.Err = fmt.Errorf("%w: %w", kv.ErrNoLeader, err)
	case codes.DeadlineExceeded:
		e.Err = named(err.Error(), context.DeadlineExceeded)
	}
	return e
}

// remote is a sentinel error with the text that the other process sent.
type remote struct {
	text     string
	sentinel error
}

func named(text string, sentinel error) error {
	if text == "" || text == sentinel.Error() {
		return sentinel
	}
	return &remote{text, sentinel}
}

func (r *remote) Error() string { return r.text }
func (r *remote) Unwrap() error { return r.sentinel }

func toOutcome(o kv.Outcome) replkvv1.Outcome {
	switch o {
	case kv.OutcomeNotDone:
		return replkvv1.Outcome_OUTCOME_NOT_DONE
	case kv.OutcomeDone:
		return replkvv1.Outcome_OUTCOME_DONE
	}
	return replkvv1.Outcome_OUTCOME_UNKNOWN
}

func fromOutcome(o replkvv1.Outcome) kv.Outcome {
	switch o {
	case replkvv1.Outcome_OUTCOME_NOT_DONE:
		return kv.OutcomeNotDone
	case replkvv1.Outcome_OUTCOME_DONE:
		return kv.OutcomeDone
	}
	return kv.OutcomeUnknown
}
