package kv

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/replkv/replkv/internal/base/retry"
)

// Sentinel errors. Test for them with errors.Is. Calls return them wrapped in *Error.
var (
	ErrNotFound   = newResult("key not found")
	ErrClosed     = errors.New("store is closed") // not a result, because ctx may have ended for this reason
	ErrNoLeader   = retry.ErrNoLeader
	ErrOverloaded = retry.ErrOverloaded
	// ErrPermissionDenied means that the application's Authorize function refused the call, or that a client's
	// credential does not allow it. If the members refuse the credential's connections, the error also matches ErrNoLeader.
	ErrPermissionDenied = newResult("permission denied")
	ErrOutcomeUnknown   = newResult("outcome unknown")
	ErrCompacted        = newResult("revision has been compacted")
	ErrFutureRevision   = newResult("revision is in the future")
	ErrTooLarge         = newResult("too large")
	ErrInvalidArgument  = newResult("invalid argument")
	ErrInvalidConfig    = newResult("invalid configuration")
	ErrConflict         = newResult("condition does not hold")
	ErrLeaseNotFound    = newResult("lease not found")
	ErrQuota            = newResult("storage quota exceeded")
	ErrRemoved          = newResult("member was removed from the cluster")
	// ErrWrongCluster means that the directory or a peer belongs to another cluster or history. With an
	// archive, it can also mean that the directory is empty although the archive has data, or that a
	// restored store has replaced this one and may lack its writes.
	ErrWrongCluster   = newResult("wrong cluster")
	ErrMemberNotFound = newResult("member not found")
	ErrUnsafeChange   = newResult("membership change is currently unsafe")
	// ErrStaleIdentity means that the directory is a copy, was restored from an older copy, or is
	// empty even though the cluster already knows a member with this ID.
	ErrStaleIdentity = newResult("directory is not the one known to the cluster")
	ErrFormatTooNew  = newResult("format is newer than this version can read")
	// ErrDirLocked means that another store has the directory open. For a single store with
	// RestoreEmpty, it can also mean that another process uses the archive.
	ErrDirLocked         = newResult("directory is already in use")
	ErrCorrupt           = newResult("data is corrupt")
	ErrAlreadyRegistered = newResult("already registered")
	// ErrSessionNotFound means that a remote client's session was idle for too long and has ended.
	// Package client opens a new one automatically.
	ErrSessionNotFound = newResult("session not found")
	// ErrTxnTooOld means that a View or Update held its revision open for too long.
	ErrTxnTooOld     = newResult("transaction is too old")
	ErrResultDropped = newResult("call succeeded, but its result was too large to return")
	// ErrUpgradeNeeded means that the call needs a higher Format than the cluster has. It was not done.
	ErrUpgradeNeeded = newResult("the cluster must be upgraded")
	// ErrNotInteger means that an Add found a value that is not an int64 in decimal. See Adder.
	ErrNotInteger = newResult("value is not a decimal 64-bit integer")
	// ErrReadOnly means that a write or a watch was made on a replkv.Reader.
	ErrReadOnly = newResult("the store is open only for reading")
	// ErrOverflow means that the sum of an Add would not fit into an int64.
	ErrOverflow = newResult("sum would overflow a 64-bit integer")
)

// Outcome reports whether a write that returned an error was applied.
type Outcome uint8

const (
	// OutcomeUnknown means that the write may have been applied, or may still be applied later.
	OutcomeUnknown Outcome = iota
	// OutcomeNotDone means that the write was not applied and never will be. It is safe to retry.
	OutcomeNotDone
	// OutcomeDone means that the write was applied and is durable.
	OutcomeDone
)

func (o Outcome) String() string {
	switch o {
	case OutcomeNotDone:
		return "not done"
	case OutcomeDone:
		return "done"
	}
	return "unknown"
}

// Error is the type of the errors that calls return. It records the operation, its outcome, the
// leader if known, and the cause.
type Error struct {
	Op         string // "Set", "Get", ...
	Outcome    Outcome
	LeaderID   string // "" if unknown
	LeaderAddr string
	Err        error
}

func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("replkv: ")
	if e.Op != "" {
		b.WriteString(e.Op + ": ")
	}
	b.WriteString(strings.TrimPrefix(strings.TrimPrefix(e.Err.Error(), b.String()), "replkv: ")) // the cause may be an Error too
	if e.LeaderID != "" && e.leaderMatters() {
		fmt.Fprintf(&b, " (leader %s at %s)", e.LeaderID, e.LeaderAddr)
	}
	return b.String()
}

// leaderMatters reports whether the leader might have caused the error. Only then is it worth
// naming the leader.
func (e *Error) leaderMatters() bool {
	return e.Outcome == OutcomeUnknown || errors.Is(e.Err, context.DeadlineExceeded) || errors.Is(e.Err, ErrOverloaded) || errors.Is(e.Err, ErrQuota)
}

func (e *Error) Unwrap() error { return e.Err }

// Is makes every error with an unknown outcome match ErrOutcomeUnknown.
func (e *Error) Is(target error) bool {
	return target == ErrOutcomeUnknown && e.Outcome == OutcomeUnknown
}

// OutcomeOf returns the outcome of a write that returned err. It returns OutcomeUnknown for errors
// that come from other modules. This includes errors returned by the function you pass to Update,
// even though nothing was written in that case. Such errors do not match ErrOutcomeUnknown.
func OutcomeOf(err error) Outcome {
	if err == nil {
		return OutcomeDone
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Outcome
	}
	return OutcomeUnknown
}

// refusedWith reports whether a write has had no effect, and cause is the reason.
func refusedWith(err, cause error) bool {
	return errors.Is(err, cause) && OutcomeOf(err) == OutcomeNotDone
}

// CompactedError means that the requested revision has been compacted. It matches ErrCompacted.
type CompactedError struct {
	Revision  Revision // the requested revision
	Compacted Revision // the oldest revision that can still be read
}

func (e *CompactedError) Error() string {
	return fmt.Sprintf("revision %d has been compacted (history begins at %d)", e.Revision, e.Compacted)
}

// Is makes a CompactedError match ErrCompacted.
func (e *CompactedError) Is(target error) bool { return target == ErrCompacted }
