package store

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/format0"
	"github.com/replkv/replkv/store/internal/row"
)

// The entries that a release of format 0 has written must have the same effects here as they had
// there. A converted state therefore keeps the rules of format 0 until it applies the first entry
// of a later release.

// Format0Rules reports whether the state was converted from format 0, and has not yet applied a
// command of a later release. The leader must mark its commands for as long as this is true.
func (s State) Format0Rules() bool { return s.oldRules }

// oldLimits are the limits of format 0. Its other limits are checked by the functions in this file.
var oldLimits = limits{rangeKeys: maxRangeKeys, rangeBytes: MaxRangeBytes, responseBytes: maxResponseBytes, leases: format0.MaxLeases,
	deadKeys: math.MaxUint64, changes: math.MaxUint64, batch: work{keys: math.MaxInt, bytes: math.MaxInt},
	leaseKeys: math.MaxUint64, leaseBytes: math.MaxUint64, sessions: math.MaxInt}

func (a *applier) oldRules() format0.Rules {
	return format0.Rules{Batch: a.batch, Revision: uint64(a.st.Revision), LeaseOf: func(key []byte) (uint64, error) {
		v, err := a.newest(key)
		return v.Lease, err
	}}
}

var errMissedFormat0 = fmt.Errorf("%w: the log began in format 0, but this member has applied it by the rules of format 1; remove the member, empty its directory, and let it join again", kv.ErrFormatTooNew)

// endOldRules is called before a marked command is applied. Members are converted at different
// indexes, so it discards everything that depends on that index: the hash of effects, and the
// sessions, whose results were not converted. A client whose session has ended does not send its
// batches again.
func (a *applier) endOldRules() error {
	if a.st.Format() < command.Format2 {
		return errMissedFormat0
	}
	if !a.st.oldRules {
		return nil // the leader had proposed this command before it applied the first marked one
	}
	a.chain.Reset()
	return errors.Join(a.dropOldRules(), a.dropSessions())
}

func (a *applier) dropOldRules() error {
	if !a.st.oldRules {
		return nil
	}
	a.st.oldRules, a.limits = false, a.s.opts.limits
	return a.dropSpace(row.SpaceOldRules)
}

// noteOldEntry records the changes of an entry that was applied by the old rules.
func (a *applier) noteOldEntry(changes []row.Change) error {
	return a.oldRules().NoteEntry(a.st.TimeMillis, func(yield func(format0.Change) bool) {
		for i := range changes {
			if c := &changes[i]; !yield(format0.Change{Key: []byte(c.Key), Revision: c.Mod, Sub: c.Sub}) {
				return
			}
		}
	})
}

// holdOld is hold by the old rules.
func (t *txnRun) holdOld(key []byte, lease uint64) error {
	if lease == 0 {
		return nil
	}
	if l, err := t.a.lease(lease); l == nil {
		return cmp.Or(err, kv.ErrLeaseNotFound)
	}
	rules := t.a.oldRules()
	if t.whole == nil { // a single Set; a transaction makes room before it begins
		if err := rules.MakeSpace(lease, string(key)); err != nil {
			return err
		}
	}
	if t.reserved == nil {
		t.reserved = format0.Reservations{}
	}
	fits, err := rules.Reserve(t.reserved, lease, string(key))
	if err == nil && !fits {
		return ErrTxnTooLarge
	}
	return err
}

// openOldSession opens a session by the old rules, which always make room for it.
func (a *applier) openOldSession(s *session) error {
	for len(a.sessions.byID) >= format0.MaxSessions {
		oldest := format0.Evict(func(yield func(command.SessionID, format0.Use) bool) {
			for id, s := range a.sessions.byID {
				if !yield(id, format0.Use{Millis: s.used.time, Index: s.used.index}) {
					return
				}
			}
		})
		if err := a.endSession(a.sessions.byID[oldest]); err != nil {
			return err
		}
	}
	s.used = use{time: a.st.TimeMillis, index: a.st.Index + 1}
	a.sessions.add(s)
	return a.batch.Set(row.SessionKey(s.id), s.append(nil), nil)
}
