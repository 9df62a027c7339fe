package concurrency

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/replkv/replkv/internal/base/lockkey"
	"github.com/replkv/replkv/kv"
)

// place is a session's place in a queue, represented by a key that is attached to the session's
// lease.
//
// A write whose outcome is unknown may still take effect after the session has given up its place.
// The key would then block all other sessions. Therefore, no write in this file may take effect
// after a later one has. To ensure this, a delete compares the key's CreateRevision, and a write of
// the key compares the revision of a second key, the gate, which initially does not exist. A
// session that gives up its place without knowing the outcome of all its writes first writes the
// gate and then deletes the key. The gate is also attached to the lease. etcd treats an unknown
// outcome as a failure instead, which would be wrong here.
type place struct {
	s     *Session
	name  string
	q     queue
	key   string
	gate  string
	owner atomic.Int64 // CreateRevision of key; 0 if key is not known to exist

	// These fields belong to the goroutine that acquires the place, and later to the goroutine that
	// gives it up.
	doubt   bool        // an attempt to enter may still take effect, or an earlier process may already have entered
	first   bool        // the queue was empty when it entered
	gateRev kv.Revision // last known ModRevision of gate; 0 if it does not exist

	held    bool          // protected by s.mu; whether the place is first, and is not being given up
	leaving bool          // protected by s.mu; whether the place is being given up
	left    chan struct{} // closed when leave has finished
	err     error         // why giving up the place failed; valid after left is closed

	mod atomic.Int64 // last known ModRevision of key
}

func newPlace(s *Session, name string) *place {
	q := queueOf(name)
	key := q.key(s.lease)
	return &place{s: s, name: name, q: q, key: key, gate: key + lockkey.Gate, doubt: s.resumed, left: make(chan struct{})}
}

func (p *place) token() Token { return Token(p.owner.Load()) }

// isOwner returns a comparison that is true while the session has this place.
func (p *place) isOwner() kv.Compare {
	return kv.Compare{Range: kv.Key(p.key), Target: kv.TargetCreateRevision, Is: kv.Equal, Number: p.owner.Load()}
}

// created records the key's CreateRevision, or 0, which the store has reported at the revision now.
func (p *place) created(at, now kv.Revision) {
	p.owner.Store(int64(at))
	p.mod.Store(int64(at))
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.s.latest = p
	p.s.revision = cmp.Or(p.s.revision, now)
}

// enter writes the key. The same transaction finds out whether that is the only one, so a free lock needs no read.
func (p *place) enter(ctx context.Context, value []byte) error {
	peek := kv.GetOp(p.q.keys())
	peek.Limit, peek.KeysOnly = 2, true
	for {
		set := kv.SetOp(p.key, value)
		set.Lease = p.s.lease
		res, err := p.s.store.Txn(ctx, kv.Txn{
			If:   []kv.Compare{kv.Absent(p.key), kv.RevisionIs(p.gate, p.gateRev)},
			Then: []kv.Op{set, peek},
			Else: []kv.Op{kv.GetOp(kv.Key(p.key)), kv.GetOp(kv.Key(p.gate))},
		})
		switch {
		case res.Succeeded && (err == nil || errors.Is(err, kv.ErrResultDropped) && res.Revision > 0):
			p.created(res.Revision, res.Revision)
			p.first = len(res.Results) == 2 && len(res.Results[1].Items) == 1 && !res.Results[1].More
			return nil
		case err == nil:
			there, err := p.refused(res)
			if err == nil && there != nil && !bytes.Equal(there.Value, value) { // an earlier process wrote it
				err = p.propose(ctx, value)
			}
			if err != nil && ctx.Err() == nil && passes(err) {
				wait(ctx, retryPause)
				continue
			}
			if there != nil || err != nil {
				return err
			}
		default:
			p.doubt = p.doubt || kv.OutcomeOf(err) != kv.OutcomeNotDone
			if ctx.Err() != nil || !passes(err) {
				return err
			}
			wait(ctx, retryPause)
		}
	}
}

// refused handles the case in which the conditions in enter do not hold. If an earlier attempt has
// already written the key, it returns that item. Otherwise, it records the gate's revision for the
// next attempt.
func (p *place) refused(res kv.TxnResult) (entered *kv.Item, err error) {
	if there := res.Results[0].Items; len(there) > 0 {
		if !p.doubt {
			return nil, fmt.Errorf("%w: key %q exists but was not written by this session", kv.ErrConflict, p.key)
		}
		p.created(there[0].CreateRevision, res.Revision)
		return &there[0], nil
	}
	p.gateRev = 0
	if gate := res.Results[1].Items; len(gate) > 0 {
		p.gateRev = gate[0].ModRevision
	}
	return nil, nil
}

// await waits until this place is first in the queue. It watches only one place ahead, the nearest that it knows, so
// that releasing a lock wakes one session instead of all of them.
func (p *place) await(ctx context.Context) error {
	if p.first {
		return nil
	}
	l, leave := joinLine(p.s.store, p.q, p.spot())
	defer leave()
	for {
		ahead, rev, err := l.ahead(ctx, p.s.store, p.q, p.spot())
		if err == nil && ahead == "" {
			return nil
		}
		if err == nil {
			err = p.awaitEnd(ctx, ahead, rev)
		}
		switch {
		case err == nil: // look again, because there may be another place ahead of this one
		case ctx.Err() != nil || !passes(err):
			return err
		case !errors.Is(err, kv.ErrCompacted): // after ErrCompacted, look again immediately
			wait(ctx, retryPause)
		}
	}
}

func (p *place) spot() spot { return spot{kv.Revision(p.owner.Load()), p.key} }

// leads returns ErrLocked if another place is ahead of this one.
func (p *place) leads(ctx context.Context) error {
	if p.first {
		return nil
	}
	spots, _, err := p.q.scan(ctx, p.s.store)
	if err != nil {
		return err
	}
	ahead, err := spotAhead(spots, p.spot())
	if ahead != "" {
		return ErrLocked
	}
	return err
}

// awaitEnd waits until the key, which existed at rev, has been deleted. It then returns nil.
func (p *place) awaitEnd(ctx context.Context, key string, rev kv.Revision) error {
	for _, err := range p.s.store.Watch(ctx, kv.Key(key), kv.OnlyDeletes(), kv.AfterRevision(rev)) {
		return err
	}
	return nil
}

// propose changes the value while the place is held. A delayed attempt has no effect once a newer
// one has succeeded.
func (p *place) propose(ctx context.Context, value []byte) error {
	for {
		mod := kv.Revision(p.mod.Load())
		if mod == 0 { // otherwise, the comparison would hold if the key does not exist
			return ErrNotHeld
		}
		set := kv.SetOp(p.key, value)
		set.Lease = p.s.lease
		res, err := p.s.store.Txn(ctx, kv.Txn{
			If:   []kv.Compare{kv.RevisionIs(p.key, mod)},
			Then: []kv.Op{set},
			Else: []kv.Op{kv.GetOp(kv.Key(p.key))},
		})
		if err != nil {
			return err
		}
		if res.Succeeded {
			p.mod.Store(int64(res.Revision))
			return nil
		}
		there := res.Results[0].Items
		if len(there) == 0 || int64(there[0].CreateRevision) != p.owner.Load() {
			return errDeleted
		}
		p.mod.Store(int64(there[0].ModRevision)) // changed by another call from this session
	}
}

// leave gives up the place in the background. It stops when the lease is no longer renewed,
// because the key then ends with the lease. Call it only once.
func (p *place) leave() {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	p.held = false
	p.leaving = true
	s.stopIfUnusedLocked()
	if s.renewing.Err() != nil {
		p.goneLocked(s.Err())
		return
	}
	s.background.Go(func() {
		err := p.remove(s.renewing)
		s.mu.Lock()
		defer s.mu.Unlock()
		p.goneLocked(err)
	})
}

func (p *place) goneLocked(err error) {
	delete(p.s.places, p.name)
	p.err = err
	close(p.left)
}

// remove keeps trying to delete the key until it is gone or ctx is done.
func (p *place) remove(ctx context.Context) error {
	again := false
	for {
		err := p.shut(ctx)
		if err == nil {
			err = p.delete(ctx)
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errDeleted) && again:
			return nil // an earlier attempt has already deleted it
		case ctx.Err() != nil || errors.Is(err, errDeleted) || errors.Is(err, kv.ErrLeaseNotFound):
			return p.s.reason(ctx, err)
		}
		again = true
		wait(ctx, retryPause)
	}
}

// shut ensures that no earlier attempt to enter can still succeed, and finds out whether one
// already has.
func (p *place) shut(ctx context.Context) error {
	if !p.doubt {
		return nil
	}
	if _, err := p.s.store.Set(ctx, p.gate, nil, kv.WithLease(p.s.lease)); err != nil {
		return err
	}
	res, err := p.s.store.Txn(ctx, kv.Txn{Then: []kv.Op{getKey(p.key)}}) // a wrapper could make a Get stale
	if err != nil {
		return err
	}
	var created kv.Revision
	if there := res.Results[0].Items; len(there) > 0 {
		created = there[0].CreateRevision
	}
	p.doubt = false
	p.created(created, res.Revision)
	return nil
}

// delete deletes the key if it was written by this session.
func (p *place) delete(ctx context.Context) error {
	if p.owner.Load() == 0 {
		return nil // it never existed
	}
	res, err := p.s.store.Txn(ctx, kv.Txn{If: []kv.Compare{p.isOwner()}, Then: []kv.Op{kv.DeleteOp(kv.Key(p.key))}})
	if err == nil && !res.Succeeded {
		err = errDeleted
	}
	return err
}

// alone returns ErrLocked if another session is in the queue.
func (p *place) alone(ctx context.Context) error {
	spots, _, err := p.q.scan(ctx, p.s.store)
	if err == nil && len(spots) > 0 && spots[0].key != p.key {
		return ErrLocked
	}
	return err
}
