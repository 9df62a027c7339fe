package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/base/wait"
)

// leases creates leases with Grant or TTL, and then keeps them alive, revokes them, or lets them expire. A lease and
// its key must live for at least the TTL, counted from the start of the last successful keep-alive
// call, even if members crash. A lease that is not kept alive must end eventually.
type leases struct{ longest time.Duration }

const (
	leaseClients = 2
	leasePrefix  = "lease/"
)

func (l *leases) begin(context.Context, *Load) error { return nil }
func (l *leases) check(*Load)                        {}

func (l *leases) clients(r *Load) (out []func(context.Context)) {
	// The log only records the remaining time of leases with a TTL of more than 10 s.
	l.longest = time.Second * []time.Duration{8, 8, 25}[r.random(streamLeases).IntN(3)]
	for range leaseClients {
		h := &holder{client: r.newCaller()}
		out = append(out, func(ctx context.Context) {
			for ctx.Err() == nil {
				h.ttl = time.Second + time.Duration(h.rng.Int64N(int64(l.longest-time.Second)))
				h.hold(ctx)
				h.rest(ctx)
			}
		})
	}
	return out
}

// settle waits until all leases have ended. That may take twice the TTL, because a new leader may
// have restarted the timers.
func (l *leases) settle(ctx context.Context, r *Load) {
	end := time.Now().Add(2*l.longest + 10*r.cfg.ElectionTimeout)
	for {
		left, err := keys(ctx, r, leasePrefix)
		switch {
		case err != nil:
			r.fail("list the keys of leases: %v", err)
			return
		case len(left) == 0:
			return
		case time.Now().After(end):
			r.fail("keys of expired leases still exist: %v", left)
			return
		}
		wait.Pause(ctx, nil, 500*time.Millisecond)
	}
}

// keys returns the keys with a prefix, as read from the first member that is up.
func keys(ctx context.Context, r *Load, prefix string) (out []string, err error) {
	for it, err := range r.firstUp().Scan(ctx, replkv.Prefix(prefix), replkv.KeysOnly()) {
		if err != nil {
			return nil, err
		}
		out = append(out, it.Key)
	}
	return out, nil
}

// holder holds one lease at a time.
type holder struct {
	*client
	n   int
	ttl time.Duration

	id      replkv.LeaseID
	key     string
	own     bool // the lease is that of the key's TTL
	written bool
	renewed time.Time // start of the last successful grant or keep-alive call
}

// hold uses one lease, from the time it is granted until it ends.
func (h *holder) hold(ctx context.Context) {
	h.n++
	h.key, h.written = fmt.Sprintf("%s%d/%d", leasePrefix, h.number, h.n), false
	h.own = h.rng.IntN(2) == 0
	create := h.grant
	if h.own {
		create = h.setWithTTL
	}
	if !create(ctx) {
		return
	}
	for range h.rng.IntN(8) {
		wait.Pause(ctx, nil, time.Duration(h.rng.Int64N(int64(h.ttl*3/4))))
		if !h.look(ctx) || !h.renew(ctx) {
			return
		}
	}
	if h.rng.IntN(2) == 0 {
		h.ask(ctx, func(ctx context.Context, db concurrency.Store) error { return db.Revoke(ctx, h.id) })
		return
	}
	wait.Pause(ctx, nil, time.Until(h.renewed.Add(h.ttl))-time.Duration(h.rng.IntN(400))*time.Millisecond)
	h.look(ctx) // shortly before it expires
}

// grant creates a lease and attaches the key. It reports whether the lease exists.
func (h *holder) grant(ctx context.Context) bool {
	called := time.Now()
	if err := h.ask(ctx, func(ctx context.Context, db concurrency.Store) (err error) {
		h.id, err = db.Grant(ctx, h.ttl)
		return err
	}); err != nil {
		return false
	}
	h.renewed = called
	op := &Op{Kind: "set with lease", Key: h.key, Puts: map[string]string{h.key: h.key}}
	err := h.do(ctx, op, func(ctx context.Context, db concurrency.Store) (err error) {
		op.Revision, err = db.Set(ctx, h.key, []byte(h.key), replkv.WithLease(h.id))
		return err
	})
	h.written = err == nil
	return h.lives(err)
}

// setWithTTL creates or renews the key's own lease. It reports whether the holder knows the lease's ID.
func (h *holder) setWithTTL(ctx context.Context) bool {
	called := time.Now()
	h.n++
	value := fmt.Sprint(h.key, "#", h.n)
	op := &Op{Kind: "set with TTL", Key: h.key, Puts: map[string]string{h.key: value}}
	if err := h.do(ctx, op, func(ctx context.Context, db concurrency.Store) (err error) {
		op.Revision, err = db.Set(ctx, h.key, []byte(value), replkv.TTL(h.ttl))
		return err
	}); err != nil {
		return false
	}
	h.renewed = called
	h.written = true
	h.id = 0 // the key may have expired before the Set, and have a new lease
	return h.look(ctx) && h.id != 0
}

// ask executes an operation on leases.
func (h *holder) ask(ctx context.Context, call func(context.Context, concurrency.Store) error) error {
	db, _ := h.store()
	ctx, cancel := context.WithTimeout(ctx, h.timeout())
	defer cancel()
	err := call(ctx, db)
	h.named(ctx, "lease operation", err)
	if err == nil {
		h.r.count(CountLeaseCalls)
		h.r.leaseCalls.Add(1)
	} else if !told(err) {
		h.move()
	}
	return err
}

// lives reports whether the lease still exists, judging by the error of an operation that needs it.
// If the lease is gone, it must have lived long enough.
func (h *holder) lives(err error) bool {
	if !errors.Is(err, replkv.ErrLeaseNotFound) {
		return true
	}
	h.over("the lease")
	return false
}

// over records that a lease or its key no longer exists. If that is too early, the run fails.
func (h *holder) over(what string) {
	if early := time.Until(h.renewed.Add(h.ttl)); early > 0 {
		h.r.fail("%s of %s is gone %v before its time; it was last kept alive at %v", what, h.key, early, h.renewed.Sub(h.r.began))
	}
	h.r.count(CountExpired)
}

func (h *holder) renew(ctx context.Context) bool {
	if h.own && h.rng.IntN(3) == 0 {
		return h.setWithTTL(ctx)
	}
	called := time.Now()
	err := h.ask(ctx, func(ctx context.Context, db concurrency.Store) error {
		_, err := db.KeepAliveOnce(ctx, h.id)
		return err
	})
	if err == nil {
		h.renewed = called
		h.r.count(CountKept)
	}
	return h.lives(err)
}

// look reads the lease's key, and learns the lease's ID.
func (h *holder) look(ctx context.Context) bool {
	if !h.written {
		return true
	}
	op := &Op{Kind: "get with lease", Key: h.key}
	err := h.do(ctx, op, func(ctx context.Context, db concurrency.Store) error {
		item, err := db.Get(ctx, h.key)
		if errors.Is(err, replkv.ErrNotFound) {
			err = nil
		}
		op.Read = map[string]replkv.Item{h.key: item}
		return err
	})
	if err == nil && op.Read[h.key].ModRevision == 0 {
		h.over("the key")
		return false
	}
	if err == nil {
		id := op.Read[h.key].Lease
		if id == 0 || (h.id != 0 && id != h.id) {
			h.r.fail("the lease of %s has changed from %d to %d", h.key, h.id, id)
		}
		h.id = id
	}
	return true
}
