package kvimpl

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/replkv/replkv/kv"
)

// This file has what export, import and copy need to move a lease, beyond kv.Lessor. DB and
// the remote client recognize its options by their types, so the public structs of kv need no
// fields for them.

// LeaseKind says what has created a lease. Its numbers are those of the protocol's LeaseKind.
type LeaseKind uint8

const (
	LeaseUnknown LeaseKind = iota // an export of a release before v0.6.0 does not say it
	LeaseGranted
	LeaseOwn // kv.TTL has created it
)

// LeaseKindOf returns Own or Granted.
func LeaseKindOf(own bool) LeaseKind {
	if own {
		return LeaseOwn
	}
	return LeaseGranted
}

// LeaseInfo describes a lease.
type LeaseInfo struct {
	kv.LeaseInfo
	Kind LeaseKind
}

// A Lister yields all leases in pages, sorted by ID. It stops after an error.
type LeaseLister interface {
	LeasePages(ctx context.Context) iter.Seq2[[]LeaseInfo, error]
}

// Recreate makes Grant create a lease like that of kv.TTL, of whose TTL only Remaining is left. The
// lease also ends when its last key leaves.
type Recreate struct{ Remaining time.Duration }

// ApplyGrant implements kv.GrantOption.
func (Recreate) ApplyGrant(*kv.GrantOptions) {}

// Validate checks the remaining time against the lease's TTL.
func (r Recreate) Validate(ttl time.Duration) error {
	if r.Remaining < 0 || r.Remaining > ttl {
		return fmt.Errorf("%w: the remaining time is %v, but must be between 0 and the TTL of %v", kv.ErrInvalidArgument, r.Remaining, ttl)
	}
	return nil
}

// RecreateIn returns the Recreate among opts, if there is one.
func RecreateIn(opts []kv.GrantOption) (Recreate, bool) {
	for _, opt := range opts {
		if r, ok := opt.(Recreate); ok {
			return r, true
		}
	}
	return Recreate{}, false
}

type kindTo struct{ kind *LeaseKind }

func (kindTo) ApplyLease(*kv.LeaseOptions) {}

// KindTo makes TimeToLive store the lease's kind in kind.
func KindTo(kind *LeaseKind) kv.LeaseOption { return kindTo{kind} }

// ReportKind serves each KindTo among opts.
func ReportKind(opts []kv.LeaseOption, kind LeaseKind) {
	for _, opt := range opts {
		if to, ok := opt.(kindTo); ok {
			*to.kind = kind
		}
	}
}
