package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/opkind"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/internal/serve/leasekeys"
	"github.com/replkv/replkv/kv"
)

// authorized asks the application for permission before it passes a call on to the backend.
//
// It deliberately does not embed the Backend: if a method is added to Backend, the code does not
// compile until authorized checks that method too.
type authorized struct {
	b   Backend
	ask func(context.Context, kv.Access) error

	// See Options.
	trusts func(context.Context) bool
	log    *audit.Log
}

var _ Backend = (*authorized)(nil)

// may returns an error unless the application allows the access.
func (a *authorized) may(ctx context.Context, kind kv.AccessKind, op string, ranges ...kv.Range) error {
	access := kv.Access{Kind: kind, Op: op, Ranges: ranges}
	if err := a.ask(ctx, access); err != nil {
		return denied(ctx, a.log, access, err)
	}
	return nil
}

// denied logs a refusal, and returns the error for the caller.
func denied(ctx context.Context, log *audit.Log, a kv.Access, why error) error {
	args := []any{"op", a.Op, "needs", a.Kind}
	if len(a.Ranges) == 1 {
		args = append(args, "keys", a.Ranges[0])
	}
	log.Record(ctx, audit.Refused, "call refused", append(args, "error", why)...)
	return refusal(a.Op, fmt.Errorf("%w: %w", kv.ErrPermissionDenied, why))
}

func (a *authorized) trusted(ctx context.Context) bool { return a.trusts != nil && a.trusts(ctx) }

// confined reports whether the caller holds a credential.
func (a *authorized) confined(ctx context.Context) bool { return a.trusts != nil && !a.trusts(ctx) }

func (a *authorized) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if err := a.may(ctx, kv.AccessRead, "Get", kv.Key(key)); err != nil {
		return kv.Item{}, err
	}
	return a.b.Get(ctx, key, opts...)
}

// ReadMany refuses individual keys rather than the whole call, because package client combines Gets
// from many callers.
func (a *authorized) ReadMany(ctx context.Context, keys []string, fn func(kv.Item, error) bool, opts ...kv.ReadOption) error {
	ranges := make([]kv.Range, len(keys))
	for i, k := range keys {
		ranges[i] = kv.Key(k)
	}
	why := a.ask(ctx, kv.Access{Kind: kv.AccessRead, Op: "GetMany", Ranges: ranges})
	if why == nil {
		return a.b.ReadMany(ctx, keys, fn, opts...)
	}
	refusals, permitted := make([]error, len(keys)), []string(nil)
	for i, k := range keys {
		if refusals[i] = a.may(ctx, kv.AccessRead, "GetMany", ranges[i]); refusals[i] == nil {
			permitted = append(permitted, k)
		}
	}
	if len(permitted) == 0 {
		return refusal("GetMany", fmt.Errorf("%w: %w", kv.ErrPermissionDenied, why))
	}
	i := 0 // index of the key for the next result
	refuse := func() bool {
		for ; i < len(keys) && refusals[i] != nil; i++ {
			if !fn(kv.Item{}, refusals[i]) {
				return false
			}
		}
		return true
	}
	if !refuse() {
		return nil
	}
	return a.b.ReadMany(ctx, permitted, func(item kv.Item, err error) bool {
		i++
		return fn(item, err) && refuse()
	}, opts...)
}

// mayTxn asks for access to everything that any branch of the transaction might read or write.
func (a *authorized) mayTxn(ctx context.Context, t *kv.Txn) error {
	reads, writes := txnRanges(t)
	if len(reads) > 0 || len(writes) == 0 { // even an empty transaction returns the revision
		if err := a.may(ctx, kv.AccessRead, "Txn", reads...); err != nil {
			return err
		}
	}
	if len(writes) > 0 {
		return a.may(ctx, kv.AccessWrite, "Txn", writes...)
	}
	return nil
}

func txnRanges(t *kv.Txn) (reads, writes []kv.Range) {
	compares := func(t *kv.Txn) {
		for _, c := range t.If {
			reads = append(reads, c.Range)
		}
	}
	compares(t)
	for op := range command.Steps(t) {
		if op.Kind == kv.OpTxn {
			compares(op.Txn)
			continue
		}
		row := opkind.OfStep(op.Kind)
		if row.Writes() {
			writes = append(writes, op.Range)
		}
		if row.Reads || op.ReturnPrev {
			reads = append(reads, op.Range)
		}
	}
	return reads, writes
}

func (a *authorized) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	if err := a.may(ctx, kv.AccessRead, "Scan", r); err != nil {
		return func(yield func(kv.Item, error) bool) { yield(kv.Item{}, err) }
	}
	return a.b.Scan(ctx, r, opts...)
}

func (a *authorized) Watch(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[kv.Change, error] {
	if err := a.may(ctx, kv.AccessRead, "Watch", r); err != nil {
		return func(yield func(kv.Change, error) bool) { yield(kv.Change{}, err) }
	}
	return a.b.Watch(ctx, r, opts...)
}

func (a *authorized) WatchBatches(ctx context.Context, r kv.Range, opts ...kv.WatchOption) iter.Seq2[[]kv.Change, error] {
	if err := a.may(ctx, kv.AccessRead, "Watch", r); err != nil {
		return func(yield func([]kv.Change, error) bool) { yield(nil, err) }
	}
	return a.b.WatchBatches(ctx, r, opts...)
}

func (a *authorized) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	if err := a.may(ctx, kv.AccessRead, "Count", r); err != nil {
		return 0, err
	}
	return a.b.Count(ctx, r, opts...)
}

func (a *authorized) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	if err := a.may(ctx, kv.AccessRead, "Revision"); err != nil {
		return 0, err
	}
	return a.b.Revision(ctx, opts...)
}

func (a *authorized) KeepAliveOnce(ctx context.Context, id kv.LeaseID) (time.Duration, error) {
	if err := a.mayLease(ctx, "KeepAlive", id); err != nil {
		return 0, err
	}
	return a.b.KeepAliveOnce(ctx, id)
}

// mayLease asks for write access to the keys attached to a lease, because they are deleted when the
// lease ends, and any client that can read one of them knows the lease's ID. Attaching another key
// requires the same access. Otherwise, a client could attach a key that the lease's owner may not
// write, and the owner could then neither revoke the lease nor keep it alive.
func (a *authorized) mayLease(ctx context.Context, op string, id kv.LeaseID) error {
	if a.trusted(ctx) {
		return nil
	}
	keys, err := a.firstLeaseKeys(ctx, op, id)
	if err != nil {
		return err
	}
	return a.mayLeaseKeys(ctx, op, id, keys)
}

// mayLeaseKeys is the rest of mayLease. It needs no round trip to the leader.
func (a *authorized) mayLeaseKeys(ctx context.Context, op string, id kv.LeaseID, first []string) error {
	check := leasekeys.Check{
		Op:     op,
		Read:   func(from string, limit int) ([]string, error) { return a.b.LeaseKeys(ctx, id, from, limit) },
		Allows: func(access kv.Access) bool { return a.ask(ctx, access) == nil },
	}
	keys, err := check.Remaining(first)
	if err != nil {
		return err
	}
	return a.may(ctx, kv.AccessWrite, op, keys...)
}

// firstLeaseKeys returns the keys with which mayLease begins. A lease that does not exist has none, because an
// earlier operation in the same batch may create it.
func (a *authorized) firstLeaseKeys(ctx context.Context, op string, id kv.LeaseID) ([]string, error) {
	// Keys with a TTL got IDs that anybody can guess below format 4, and an import grants them again. It could attach a key between this check and the end of the lease.
	if op == "Revoke" && id&kvimpl.DrawnBit == 0 && a.confined(ctx) {
		return nil, denied(ctx, a.log, kv.Access{Kind: kv.AccessWrite, Op: op}, errors.New("a credential can only end a lease whose ID has bit 19 set, like those that Grant draws; delete its keys instead"))
	}
	return a.b.LeaseKeys(ctx, id, "", leasekeys.FirstPage)
}

func (a *authorized) LeaseKeys(ctx context.Context, id kv.LeaseID, from string, limit int) ([]string, error) {
	if err := a.may(ctx, kv.AccessAdmin, "Leases"); err != nil {
		return nil, err
	}
	return a.b.LeaseKeys(ctx, id, from, limit)
}

func keyRanges(keys []string) []kv.Range {
	out := make([]kv.Range, len(keys))
	for i, k := range keys {
		out[i] = kv.Key(k)
	}
	return out
}

func (a *authorized) TimeToLive(ctx context.Context, id kv.LeaseID, opts ...kv.LeaseOption) (kv.LeaseInfo, error) {
	info, err := a.b.TimeToLive(ctx, id, opts...)
	if err := a.may(ctx, kv.AccessRead, "TimeToLive", keyRanges(info.Keys)...); err != nil { // also after an error, which reveals whether the lease exists
		return kv.LeaseInfo{}, err
	}
	if err == nil && len(info.Keys) == 0 && a.confined(ctx) {
		if err := a.mayKnowLease(ctx, id); err != nil {
			return kv.LeaseInfo{}, err
		}
	}
	return info, err
}

// mayKnowLease returns an error if a lease has keys, and the caller may read none of them.
func (a *authorized) mayKnowLease(ctx context.Context, id kv.LeaseID) error {
	info, err := a.b.TimeToLive(ctx, id, kv.WithKeys())
	if err != nil || len(info.Keys) == 0 {
		return err
	}
	access := kv.Access{Kind: kv.AccessRead, Op: "TimeToLive"}
	for _, key := range info.Keys {
		if access.Ranges = []kv.Range{kv.Key(key)}; a.ask(ctx, access) == nil {
			return nil
		}
	}
	return a.may(ctx, access.Kind, access.Op, access.Ranges...)
}

func (a *authorized) LeasePages(ctx context.Context) iter.Seq2[[]kv.LeaseInfo, error] {
	if err := a.may(ctx, kv.AccessAdmin, "Leases"); err != nil {
		return func(yield func([]kv.LeaseInfo, error) bool) { yield(nil, err) }
	}
	return a.b.LeasePages(ctx)
}

func (a *authorized) OpenSession(ctx context.Context) (session.RemoteID, error) {
	if err := a.may(ctx, kv.AccessWrite, "OpenSession"); err != nil {
		return session.RemoteID{}, err
	}
	return a.b.OpenSession(ctx)
}

// Write refuses individual operations, and executes the rest of the batch.
func (a *authorized) Write(ctx context.Context, b *session.RemoteBatch) ([]session.RemoteResult, error) {
	switch {
	case b.Single():
	case a.trusted(ctx):
		return a.b.Write(ctx, b)
	case a.trusts != nil || !slices.ContainsFunc(b.Writes, func(w session.RemoteWrite) bool { return w.Refused == nil }):
		// decide would not ask if all operations are refused, but the batch is still written to the log.
		if err := a.may(ctx, kv.AccessWrite, "Write"); err != nil {
			return nil, err
		}
	}
	a.decide(ctx, b.Writes)
	return a.b.Write(ctx, b)
}

// decide refuses the writes that the application does not allow.
func (a *authorized) decide(ctx context.Context, writes []session.RemoteWrite) {
	for i := range writes {
		if w := &writes[i]; w.Refused == nil {
			w.Refused = a.mayWrite(ctx, w)
		}
	}
	leases := a.leaseAnswers(ctx, writes)
	for i := range writes {
		w := &writes[i]
		for _, use := range leaseUses(w) {
			if err := leases[use]; err != nil {
				w.Refused = err
				break
			}
		}
	}
}

// leaseUse is an operation on a lease.
type leaseUse struct {
	op string
	id kv.LeaseID
}

// leaseLooks limits how many leases are read concurrently.
const leaseLooks = 64

// leaseAnswers is mayLease for each use of a lease. It reads the leases concurrently, because each read takes a round trip
// to the leader. It asks the application on the handler's goroutine, where an interceptor can recover from a panic.
func (a *authorized) leaseAnswers(ctx context.Context, writes []session.RemoteWrite) map[leaseUse]error {
	var uses []leaseUse
	answers := map[leaseUse]error{}
	for i := range writes {
		for _, use := range leaseUses(&writes[i]) {
			if _, seen := answers[use]; !seen {
				answers[use], uses = nil, append(uses, use)
			}
		}
	}
	if len(uses) == 0 || a.trusted(ctx) {
		return nil
	}
	for some := range slices.Chunk(uses, leaseLooks) {
		keys := make([][]string, len(some))
		errs := make([]error, len(some))
		var reads sync.WaitGroup
		for i, use := range some {
			reads.Go(func() { keys[i], errs[i] = a.firstLeaseKeys(ctx, use.op, use.id) })
		}
		reads.Wait()
		for i, use := range some {
			if answers[use] = errs[i]; errs[i] == nil {
				answers[use] = a.mayLeaseKeys(ctx, use.op, use.id, keys[i])
			}
		}
	}
	return answers
}

// leaseUses returns the leases that a write revokes or attaches keys to, or nil if the write has
// already been refused.
func leaseUses(w *session.RemoteWrite) (uses []leaseUse) {
	switch {
	case w.Refused != nil:
	case w.Set.Lease != 0:
		return []leaseUse{{w.Name(), w.Set.Lease}}
	case w.Kind == command.Revoke:
		return []leaseUse{{w.Name(), w.Lease}}
	case w.Kind == command.Txn:
		for op := range command.Steps(&w.Txn) {
			if op.Lease != 0 {
				uses = append(uses, leaseUse{w.Name(), op.Lease})
			}
		}
	}
	return uses
}

// mayWrite asks for access to the keys that a write reads or changes.
func (a *authorized) mayWrite(ctx context.Context, w *session.RemoteWrite) error {
	switch row := opkind.OfCommand(w.Kind); {
	case row.Writes():
		r := w.Range
		if w.Kind != command.DeleteRange {
			r = kv.Key(w.Key)
		}
		err := a.may(ctx, kv.AccessWrite, row.Name, r)
		if err == nil && (row.Reads || w.Delete.ReturnPrev || w.Set.Prev != nil) {
			err = a.may(ctx, kv.AccessRead, row.Name, r)
		}
		return err
	case w.Kind == command.Txn:
		return a.mayTxn(ctx, &w.Txn)
	case w.Kind == command.Grant, w.Kind == command.Recreate:
		return a.may(ctx, kv.AccessWrite, w.Name())
	case w.Kind == command.Revoke:
		return nil // decide uses leaseAnswers for these
	}
	return a.may(ctx, kv.AccessAdmin, w.Name())
}

func (a *authorized) Compact(ctx context.Context, rev kv.Revision) error {
	if err := a.may(ctx, kv.AccessAdmin, "Compact"); err != nil {
		return err
	}
	return a.b.Compact(ctx, rev)
}

func (a *authorized) Upgrade(ctx context.Context) error {
	if err := a.may(ctx, kv.AccessAdmin, "Upgrade"); err != nil {
		return err
	}
	return a.b.Upgrade(ctx)
}

func (a *authorized) Scrub(ctx context.Context) error {
	if err := a.may(ctx, kv.AccessAdmin, "Scrub"); err != nil {
		return err
	}
	return a.b.Scrub(ctx)
}

func (a *authorized) AcceptData(ctx context.Context) error {
	if err := a.may(ctx, kv.AccessAdmin, "AcceptData"); err != nil {
		return err
	}
	return a.b.AcceptData(ctx)
}

func (a *authorized) Backup(ctx context.Context, w io.Writer, opts ...kv.ReadOption) error {
	if err := a.may(ctx, kv.AccessAdmin, "Backup"); err != nil {
		return err
	}
	return a.b.Backup(ctx, w, opts...)
}

func (a *authorized) Status(ctx context.Context) (*replkvv1.StatusResponse, error) {
	if err := a.may(ctx, kv.AccessAdmin, "Status"); err != nil {
		return nil, err
	}
	return a.b.Status(ctx)
}

func (a *authorized) Members(ctx context.Context) (kv.Membership, error) {
	return a.members(ctx, "Members", func() (kv.Membership, error) { return a.b.Members(ctx) })
}

func (a *authorized) AddNonvoter(ctx context.Context, id, addr string, opts ...kv.MemberOption) (kv.Membership, error) {
	return a.members(ctx, "AddNonvoter", func() (kv.Membership, error) { return a.b.AddNonvoter(ctx, id, addr, opts...) })
}

func (a *authorized) AddVoter(ctx context.Context, id, addr string, opts ...kv.MemberOption) (kv.Membership, error) {
	return a.members(ctx, "AddVoter", func() (kv.Membership, error) { return a.b.AddVoter(ctx, id, addr, opts...) })
}

func (a *authorized) Promote(ctx context.Context, id string, opts ...kv.MemberOption) (kv.Membership, error) {
	return a.members(ctx, "Promote", func() (kv.Membership, error) { return a.b.Promote(ctx, id, opts...) })
}

func (a *authorized) Remove(ctx context.Context, id string, opts ...kv.MemberOption) (kv.Membership, error) {
	return a.members(ctx, "Remove", func() (kv.Membership, error) { return a.b.Remove(ctx, id, opts...) })
}

func (a *authorized) members(ctx context.Context, op string, do func() (kv.Membership, error)) (kv.Membership, error) {
	if err := a.may(ctx, kv.AccessAdmin, op); err != nil {
		return kv.Membership{}, err
	}
	return do()
}

func (a *authorized) TransferLeadership(ctx context.Context, to string) error {
	if err := a.may(ctx, kv.AccessAdmin, "TransferLeadership"); err != nil {
		return err
	}
	return a.b.TransferLeadership(ctx, to)
}
