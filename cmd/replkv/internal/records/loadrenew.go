package records

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
)

// renewal is a record that may give its time to a lease that exists already.
type renewal struct {
	Record
	target *pageLease
	done   bool
}

// renew writes the records whose time exceeds the whole TTL of their key's lease, and gives each
// such lease that time. It returns the records that remain to be written.
//
// A record with less time does not renew its lease. Otherwise each repetition of an import would
// extend the key's life, and would shorten what a keep-alive gives.
func (l *Loader) renew(ctx context.Context, records []Record, leases map[kv.LeaseID]*pageLease) ([]Record, error) {
	if l.IfAbsent || l.DryRun != nil {
		return records, nil
	}
	// The lease of an indexed record also holds its rows or its marks.
	renewals := slices.DeleteFunc(findRenewals(records, leases), func(r *renewal) bool { return l.store.IsRecord(r.Key) })
	_, err := concurrently(renewals, func(r *renewal) error { return l.tryRenewal(ctx, r) })
	written := map[string]bool{}
	for _, r := range renewals {
		if !r.done {
			continue
		}
		written[r.Key] = true
		l.counts.Written++
		if err := l.leases.targets.put(r.lease, r.target.note()); err != nil {
			return nil, err
		}
	}
	if errors.Is(err, kv.ErrOutcomeUnknown) {
		return nil, err
	}
	// After any other error, the ordinary writes report a cause that lasts.
	return slices.DeleteFunc(records, func(r Record) bool { return written[r.Key] }), nil
}

// findRenewals leaves out a key with several records, because their writes must stay in order.
func findRenewals(records []Record, leases map[kv.LeaseID]*pageLease) []*renewal {
	var renewals []*renewal
	for _, r := range records {
		p := leases[r.lease]
		if p != nil && p.ownTTL != 0 && len(p.keys) == 1 && r.ttl > roundedTTL(p.ownTTL) {
			renewals = append(renewals, &renewal{Record: r, target: p})
		}
	}
	if len(renewals) == 0 {
		return nil
	}
	uses := make(map[string]int, len(records))
	for _, r := range records {
		uses[r.Key]++
	}
	return slices.DeleteFunc(renewals, func(r *renewal) bool { return uses[r.Key] > 1 })
}

// tryRenewal returns nil also if the store refuses this one renewal.
func (l *Loader) tryRenewal(ctx context.Context, r *renewal) error {
	asked := time.Since(l.leases.began)
	res, err := l.DB.Txn(ctx, renewInPlace(r.Record, r.target.id))
	switch {
	case errors.Is(err, kv.ErrLeaseNotFound), errors.Is(err, kv.ErrPermissionDenied):
		return nil
	case errors.Is(err, kv.ErrInvalidArgument), errors.Is(err, kv.ErrTooLarge):
		return nil
	case err != nil && !errors.Is(err, kv.ErrResultDropped):
		return err
	case res.Succeeded:
		r.done = true
		r.target.target = target{id: r.target.id, until: asked + r.ttl, left: r.ttl}
	}
	return nil
}

// renewInPlace returns a transaction that writes r with its time, if the lease holds only r's key.
// Otherwise the transaction has no effect.
//
// A Set with a TTL moves a key off a lease that has other keys. No comparison counts the keys of a
// lease, and another key could join after a lookup. So the transaction checks the lease after the
// Set. If the key has moved, a step that needs a missing lease fails, and that undoes the Set. This
// step names a neighbor of the key, because a transaction must not put a key twice.
func renewInPlace(r Record, id kv.LeaseID) kv.Txn {
	attached := []kv.Compare{{Range: kv.Key(r.Key), Target: kv.TargetLease, Is: kv.Equal, Number: int64(id)}}
	set := kv.SetOp(r.Key, r.Value)
	set.TTL = r.ttl
	abort := kv.SetOp(r.Key+"\x00", nil)
	abort.Lease = kvimpl.DrawLeaseID()
	check := kv.TxnOp(kv.Txn{If: attached, Else: []kv.Op{abort}})
	return kv.Txn{If: attached, Then: []kv.Op{set, check}}
}
